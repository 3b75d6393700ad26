"""The scheduler of `make test`, in a pytest run of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.support.scheduling import NICENESS, TIMED_ALL_THE_SAME, UNTIMED, is_untimed

_ROOT = Path(__file__).parent.parent
_TEST = """
import os

def test_it():
    with open("ran", "a") as ran:
        print(os.path.relpath(__file__), os.environ["PYTEST_XDIST_WORKER"], os.nice(0), file=ran)
"""


def test_the_background_worker_runs_untimed_tests_alone(tmp_path: Path) -> None:
    """At a lower priority than the others; each test runs once."""
    places = ("functional", "simulation")
    files = [f"tests/{place}/test_{place}_{number}.py" for place in places for number in range(4)]
    for file in files:
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(_TEST)
    (tmp_path / "pytest.ini").touch()
    plugins = ("-p", "xdist.plugin", "-p", "pytest_timeout", "-p", "tests.support.scheduling")

    done = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "-n", "2", "tests"],
        cwd=tmp_path,
        env={"PYTHONPATH": str(_ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 0, done.stdout + done.stderr
    ran = [line.split() for line in (tmp_path / "ran").read_text().splitlines()]
    assert sorted(file for file, _, _ in ran) == files
    assert {is_untimed(file) for file, worker, _ in ran if worker == "gw1"} == {True}
    assert {worker: int(niceness) for _, worker, niceness in ran} == {
        "gw0": os.nice(0),
        "gw1": min(19, os.nice(0) + NICENESS),
    }


def test_the_listed_paths_exist() -> None:
    """A renamed file would be scheduled as the other kind."""
    assert [path for path in (*UNTIMED, *TIMED_ALL_THE_SAME) if not (_ROOT / path).exists()] == []


def test_no_untimed_test_starts_a_server() -> None:
    """It would inherit the low priority, and miss its deadlines."""
    tests = {str(path.relative_to(_ROOT)): path for path in _ROOT.glob("tests/**/test_*.py")}
    untimed = [name for name in tests if is_untimed(name)]

    assert [name for name in untimed if "RucketProcess" in tests[name].read_text()] == []
