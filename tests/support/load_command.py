"""Runs the load harness in its own process, because Locust patches the standard library."""

import os
import shlex
import subprocess
import sys
from contextlib import contextmanager

SECRET_KEY = "secret-of-the-load-test"


@contextmanager
def load_command(arguments, **variables):
    """Yield the running process. Its stdout includes stderr."""
    environment = {name: value for name, value in os.environ.items() if "AWS_" not in name}
    environment |= {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
    with subprocess.Popen(
        [sys.executable, "-m", "loadtests", *shlex.split(arguments)],
        env=environment | {"AWS_EC2_METADATA_DISABLED": "true"} | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def output_of(process, exit_code):
    """Wait for the process, check its exit code, and return its output."""
    output, _ = process.communicate(timeout=200)
    assert process.returncode == exit_code, output
    assert "Traceback" not in output, output
    return output


def run_load(arguments, exit_code, **variables):
    with load_command(arguments, **variables) as process:
        return output_of(process, exit_code)
