"""A shell in which tests type the commands of the manual.

`test_documentation.py` reads the calls of `Terminal.type`, and fails where a page on deployment has
a command that none of them has.
"""

import os
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_TIMEOUT_S: Final = 900.0
# A `make` that runs the tests would hand its flags and variables down to the one that is typed.
_OF_MAKE: Final = ("MAKEFLAGS", "MAKELEVEL", "MFLAGS", "MAKEOVERRIDES")
_SCRIPT: Final = "set -eo pipefail\ntrap 'env -0 > {state}' EXIT\n{command}"


@dataclass(frozen=True, slots=True)
class Answer:
    """What a command said."""

    code: int
    out: str
    err: str

    @property
    def all(self) -> str:
        return self.out + self.err


class Terminal:
    """Exported variables and the working directory last from one command to the next.

    Args:
        directory: Where it begins.
        environment: Its variables at the beginning; those of this process if left out.
        examples: The test's own values for the manual's examples, such as the name of a registry.
    """

    def __init__(
        self,
        directory: Path,
        environment: Mapping[str, str] | None = None,
        examples: Mapping[str, str] | None = None,
    ) -> None:
        given = os.environ if environment is None else environment
        self.environment = {name: value for name, value in given.items() if name not in _OF_MAKE}
        self.environment["PWD"] = str(directory)
        self.examples = dict(examples or {})

    def type(self, command: str, *, expect: int = 0, timeout_s: float = _TIMEOUT_S) -> Answer:
        """Run `command`, which stands in the call as it does in the manual."""
        for example, own in self.examples.items():
            command = command.replace(example, own)
        with tempfile.NamedTemporaryFile() as state:
            done = subprocess.run(
                ["bash", "-c", _SCRIPT.format(state=state.name, command=command)],
                cwd=self.environment["PWD"],
                env=self.environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=timeout_s,
                check=False,
            )
            variables = Path(state.name).read_text().rstrip("\0").split("\0")
        answer = Answer(done.returncode, done.stdout, done.stderr)
        assert answer.code == expect, f"{command}\n{answer.all}"
        self.environment = dict(variable.split("=", 1) for variable in variables)
        return answer
