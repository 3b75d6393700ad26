"""Prints the Python interpreter to use, preferring the system interpreter if it is faster.

Distribution packages and the official Python images are built with profile-guided optimization. By
default, pyenv skips this optimization, so its builds need about 20% more CPU time per request (see
docs/guides/layouts.md). This script runs before the virtual environment exists, so it uses only
the standard library.
"""

from __future__ import annotations

import subprocess
import sys
import sysconfig

SYSTEM_PYTHON = "/usr/bin/python3"
_USABILITY_CHECK = "import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 11))"


def choose_python(current: str, build_options: str, system: str = SYSTEM_PYTHON) -> str:
    """Return the interpreter from which to create the virtual environment.

    Args:
        current: The interpreter that is running this script.
        build_options: The ``configure`` arguments that `current` was built with.
        system: The distribution's interpreter.
    """
    if "--enable-optimizations" in build_options:
        return current
    try:
        result = subprocess.run([system, "-c", _USABILITY_CHECK], check=False, capture_output=True)
    except OSError:
        return current
    return current if result.returncode else system


if __name__ == "__main__":
    options = str(sysconfig.get_config_var("CONFIG_ARGS"))
    sys.stdout.write(f"{choose_python(sys.executable, options)}\n")
