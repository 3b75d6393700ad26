"""The image's `rucket` command has no suffix, so neither Ruff nor mypy checks its imports."""

import subprocess
import sys

from tests.support.paths import REPOSITORY


def test_the_command_starts_with_the_variables_of_minio():
    command = [sys.executable, REPOSITORY / "platform/image/rucket", "--version"]
    environment = {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "a-secret-of-this-test"}

    assert subprocess.check_output(command, env=environment, text=True).startswith("rucket ")
