"""The scripts in `.ci` run steps, record their results and resume, here with trivial steps."""

import os
import re
import shutil
import signal
import subprocess
import sys

import psutil
import pytest

from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until

_STEPS = """
step 1 slow-1 make first
step 1 slow-2 make second
step 1 slower make third
"""
_FULL_STEPS = f"""{_STEPS}
step 1 extended-one make fourth
step 1 fresh-one make fifth
"""
_LANES = """
lane=1
step 1 slow-1 make first
lane=2
step 1 slow-2 make second
lane=
step 1 slower make third
"""
_MAKEFILE = """
setup:
first second third fourth fifth:
\t@echo $@ >>dist/ran
\t@test ! -e dist/$@.sh || sh dist/$@.sh
"""


class Checkout:
    """A repository with the real scripts, whose steps are replaced."""

    def __init__(self, path, full_steps=_FULL_STEPS):
        self.path = path
        shutil.copytree(REPOSITORY / ".ci", path / ".ci")
        (path / ".ci/packages").write_text("#!/bin/sh\n")
        for name, real, steps in (
            ("full", r"^sharded \d.*(?=^case)", full_steps),
            ("run", r"^step .*(?=^run_steps)", _STEPS),
        ):
            script = path / ".ci" / name
            text, count = re.subn(real, steps, script.read_text(), flags=re.MULTILINE | re.DOTALL)
            assert count == 1
            script.write_text(text)
        (path / "Makefile").write_text(_MAKEFILE)
        (path / ".gitignore").write_text("/dist/\n")
        (path / "dist").mkdir()
        self.git("init", "--quiet")
        self.commit()

    def git(self, *arguments):
        identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
        command = ["git", *identity, "-c", "commit.gpgsign=false", *arguments]
        return subprocess.check_output(command, cwd=self.path, text=True).strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", "Change")

    def add_to_step(self, target, command):
        (self.path / "dist" / f"{target}.sh").write_text(command)

    def start(self, *command, **environment):
        (self.path / "dist/ran").write_text("")
        return subprocess.Popen(
            command,
            cwd=self.path,
            env={"PATH": os.environ["PATH"], **environment},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *command, **environment):
        with self.start(*command, **environment) as process:
            self.output = process.communicate()[0]
        return process.returncode

    @property
    def ran(self):
        return (self.path / "dist/ran").read_text().split()

    def status(self):
        """Returns the exit code, and the last column for each step."""
        code = self.run(".ci/full", "--status")
        rows = [re.split(r"  +", line) for line in self.output.splitlines()]
        return code, {row[0]: row[-1] for row in rows if row[0].startswith("slow")}


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


@pytest.mark.parametrize("script", [".ci/run", ".ci/full"])
def test_a_failed_step_fails_the_run_and_later_steps_still_run(checkout, script):
    checkout.add_to_step("first", "false")

    assert checkout.run(script) == 1
    assert checkout.ran == ["first", "second", "third"]
    assert "steps: 4 passed, 1 failed" in checkout.output


@pytest.mark.parametrize("script", [".ci/run", ".ci/full"])
def test_a_name_selects_a_step_or_a_part(checkout, script):
    assert (checkout.run(script, "slow-2"), checkout.ran) == (0, ["second"])
    assert (checkout.run(script, "slow", AGAIN="1"), checkout.ran) == (0, ["first", "second"])
    assert (checkout.run(script, "slo"), checkout.ran) == (2, [])
    assert "Choose from: slow-1 slow-2 slower" in checkout.output


def test_the_merge_checks_never_rely_on_earlier_results(checkout):
    checkout.run(".ci/run")

    assert (checkout.run(".ci/run"), checkout.ran) == (0, ["first", "second", "third"])


def test_a_second_run_repeats_only_the_steps_that_have_not_passed(checkout):
    checkout.add_to_step("second", "false")
    checkout.run(".ci/full", "slow")
    results = {"slow-1": "passed", "slow-2": "FAILED with exit code 2", "slower": "not run"}
    assert checkout.status() == (1, results)
    checkout.add_to_step("second", "true")

    assert (checkout.run(".ci/full"), checkout.ran) == (0, ["second", "third"])
    assert checkout.status() == (0, dict.fromkeys(results, "passed"))


def test_the_extended_and_fresh_steps_run_only_on_request(checkout):
    assert (checkout.run(".ci/full"), checkout.ran) == (0, ["first", "second", "third"])
    assert checkout.run(".ci/full", "--status") == 0
    assert (checkout.run(".ci/full", "extended", "fresh"), checkout.ran) == (0, ["fourth", "fifth"])


def test_the_status_shows_the_commit_the_seed_and_the_duration(checkout):
    checkout.run(".ci/full", "slow-1", "fresh", SEED="42")

    assert checkout.run(".ci/full", "--status", "slow-1", "fresh") == 0
    commit = checkout.git("rev-parse", "--short", "HEAD")
    for name, seed in (("slow-1", "fixed"), ("fresh-one", 42)):
        row = rf"^{name} +{commit} +{seed} +\d+ s +passed$"
        assert re.search(row, checkout.output, re.MULTILINE)


def test_a_failure_with_another_seed_replaces_an_earlier_pass(checkout):
    checkout.run(".ci/full", "fresh")
    checkout.add_to_step("fifth", "false")

    assert checkout.run(".ci/full", "fresh", SEED="7") == 1
    assert checkout.run(".ci/full", "--status", "fresh") == 1
    assert "FAILED" in checkout.output


def test_lanes_run_side_by_side_and_their_failures_count(tmp_path):
    checkout = Checkout(tmp_path, _LANES)
    checkout.add_to_step("first", "until grep -q second dist/ran; do sleep 0.05; done; false")
    checkout.add_to_step("second", "until grep -q first dist/ran; do sleep 0.05; done")

    assert checkout.run(".ci/full") == 1
    assert checkout.ran[0] == "third"
    assert "steps: 4 passed, 1 failed" in checkout.output
    assert list(checkout.status()[1].values()) == ["FAILED with exit code 2", "passed", "passed"]
    checkout.add_to_step("first", "true")

    assert (checkout.run(".ci/full"), checkout.ran) == (0, ["first"])


@pytest.mark.parametrize("file", [".gitignore", "new file"])
def test_an_uncommitted_change_outdates_a_result(checkout, file):
    checkout.run(".ci/full", "slow-1")
    with (checkout.path / file).open("a") as changed:
        changed.write("\n")

    assert checkout.status()[1]["slow-1"] == "outdated (passed on other code)"
    assert (checkout.run(".ci/full", "slow-1"), checkout.ran) == (0, ["first"])
    assert not checkout.git("diff", "--cached")


def test_a_result_survives_the_commit_of_the_tested_files(checkout):
    (checkout.path / "new file").touch()
    checkout.run(".ci/full")
    checkout.commit()

    assert checkout.status()[0] == 0
    assert "+changes" in checkout.output


def test_a_step_during_which_files_change_does_not_count(checkout):
    checkout.add_to_step("first", "touch edited")
    checkout.run(".ci/full", "slow-1")
    (checkout.path / "edited").unlink()

    assert checkout.status()[1]["slow-1"] == "passed, but files changed during the step"
    assert checkout.run(".ci/full", "--status", "slow-1") == 1


@pytest.mark.parametrize("has_lanes", [False, True])
def test_an_interrupted_run_stops_its_step_and_resumes_there(tmp_path, has_lanes):
    checkout = Checkout(
        tmp_path,
        _STEPS.replace("\nstep 1 slow-2", "\nlane=1\nstep 1 slow-2") if has_lanes else _STEPS,
    )
    checkout.add_to_step("second", "exec sleep 60")
    with checkout.start(".ci/full") as process:
        children = psutil.Process(process.pid).children

        def sleeping():
            return "second" in checkout.ran and [
                child for child in children(recursive=True) if child.name() == "sleep"
            ]

        (sleeper,) = wait_until(sleeping, "the second step has started")
        process.send_signal(signal.SIGINT)
        process.communicate()
    assert process.returncode == 130
    assert not sleeper.is_running()
    assert list(checkout.status()[1].values()) == ["passed", "not finished", "not run"]
    checkout.add_to_step("second", "true")

    assert (checkout.run(".ci/full"), checkout.ran) == (0, ["second", "third"])


def test_shards_divide_the_test_files(tmp_path):
    for name in "abc":
        (tmp_path / f"test_{name}.py").write_text("def test_one(): ...\ndef test_two(): ...")
    (tmp_path / "pytest.ini").touch()

    def shard(text):
        options = ("-p", "tests.support.shards", "--shard", text, "--co", "-qq")
        done = subprocess.run(
            [sys.executable, "-m", "pytest", *options],
            cwd=tmp_path,
            env={"PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        return done.stdout.split() or done.stderr

    assert shard("1/2") == ["test_a.py:", "2", "test_c.py:", "2"]
    assert shard("2/2") == ["test_b.py:", "2"]
    assert "expected a shard such as 2/4, but got '3/2'" in shard("3/2")


@pytest.mark.parametrize("code", [0, 1, pytest.ExitCode.NO_TESTS_COLLECTED])
@pytest.mark.parametrize("shard", ["", "1/3"])
def test_only_a_shard_of_the_deployment_tests_may_lack_container_tests(tmp_path, shard, code):
    for name in ("Makefile", "platform"):
        (tmp_path / name).symlink_to(REPOSITORY / name)
    python = tmp_path / ".venv/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text(f"#!/bin/sh\nexit {code}\n")
    python.chmod(0o755)
    command = ["make", "--old-file=tools", "deploy-test-all", "PYTEST=true", f"SHARD={shard}"]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, check=False)

    is_empty_shard = bool(shard) and code == pytest.ExitCode.NO_TESTS_COLLECTED
    assert (done.returncode == 0) == (code == 0 or is_empty_shard)
