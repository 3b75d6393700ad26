"""A test that did not run cannot leave CI green."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import allowed_skips

_ROOT = Path(__file__).parent.parent
_FILE, _REASON = min(allowed_skips.ALLOWED_SKIPS)


@pytest.mark.parametrize(
    ("source", "ci", "passes"),
    [
        ("def test(): pytest.skip('no tool')", "", True),
        ("def test(): pytest.skip('no tool')", "true", False),
        ("@pytest.mark.skipif(True, reason='no tool')\ndef test(): pass", "true", False),
        ("pytest.importorskip('no_such_module')", "true", False),
        (f"def test(): pytest.skip({_REASON!r})", "true", True),
    ],
    ids=["outside-ci", "call", "marker", "module", "listed"],
)
def test_only_a_listed_skip_passes_in_ci(tmp_path, source, ci, passes):
    (tmp_path / _FILE).parent.mkdir(parents=True)
    (tmp_path / _FILE).write_text(f"import pytest\n{source}\n")
    variables = {"PYTHONPATH": str(_ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": ci}

    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.support.allowed_skips"],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )

    assert (result.returncode == 0) == passes, result.stdout
    assert ("was skipped in CI" in result.stdout) != passes


def test_the_plugin_is_active_in_this_suite(pytestconfig):
    assert pytestconfig.pluginmanager.is_registered(allowed_skips)


def test_every_listed_skip_still_exists():
    for file, reason in allowed_skips.ALLOWED_SKIPS:
        assert reason in (_ROOT / file).read_text()
