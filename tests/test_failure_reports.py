"""The report of a failed test survives the garbage that the test has left."""

import os
import subprocess
import sys

from tests.support import failure_reports
from tests.support.paths import REPOSITORY

SOURCE = """
import ast

class Garbage:
    def __init__(self):
        self.cycle = self

    def __del__(self):
        ast.parse("a.b(c)")
        if not DONE:
            Garbage()

DONE = False

def test_that_fails():
    Garbage()
    assert False

def test_that_follows():
    global DONE
    DONE = True
"""
SOURCE += "padding = [1, 2, 3]\n" * 1000


def test_a_finalizer_that_parses_source_does_not_end_the_run(tmp_path):
    (tmp_path / "test_garbage.py").write_text(SOURCE)
    variables = {"PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", failure_reports.__name__],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )

    assert "FAILED test_garbage.py::test_that_fails" in result.stdout
    assert "1 failed, 1 passed" in result.stdout


def test_the_plugin_is_active_in_this_suite(pytestconfig):
    assert pytestconfig.pluginmanager.is_registered(failure_reports)
