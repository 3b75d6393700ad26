"""Commands that have to succeed."""

import subprocess
from pathlib import Path


def run(*command: str | Path, text: str = "") -> str:
    """What `command` prints, with `text` as its input."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
    return done.stdout


def succeeds(*command: str | Path) -> bool:
    """Whether `command` does."""
    return subprocess.run(command, input=b"", capture_output=True, check=False).returncode == 0
