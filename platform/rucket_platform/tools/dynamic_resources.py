"""Lets Python programs declare dynamic resources.

They need a plugin, which a Go build does not produce. They also need dill to serialize functions,
which dill 0.4.1 cannot do on Python 3.15.
"""

from __future__ import annotations

import inspect
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

DYNAMIC_PLUGIN: Final = "pulumi-resource-pulumi-python"

_PROGRAM_RUNNER = "pulumi-language-python-exec"
_MAIN = re.compile(r"^if __name__ == .__main__.:", re.MULTILINE)

# The engine passes the project's `runtime.options` as variables, and starts the plugin in the
# program's directory, which `main` can put below the project's.
_SCRIPT = r"""#!/bin/sh
# Installed by Rucket. Runs dynamic resources with the interpreter that runs the program.
project=$PWD
until [ -f "$project/Pulumi.yaml" ] || [ -f "$project/Pulumi.yml" ] || [ "$project" = / ]; do
    project=$(dirname -- "$project")
done
venv=$PULUMI_RUNTIME_VIRTUALENV
case $venv in /*) python=$venv/bin/python ;; *) python=$project/$venv/bin/python ;; esac
if [ -z "$venv" ] || [ ! -x "$python" ] || [ -n "$PULUMI_PYTHON_CMD$RUCKET_PYTHON" ]; then
    python=${PULUMI_PYTHON_CMD:-python3}
fi
exec "$python" -u -m pulumi.dynamic "$@"
"""


def patch_dill() -> None:
    """Give dill the attribute `co_lnotab`, which it saves but Python 3.15 has removed."""
    # This function is copied into Pulumi's program runner, so it must be self-contained.
    import sys  # noqa: PLC0415
    from types import CodeType  # noqa: PLC0415

    dill = sys.modules.get("dill")  # Pulumi's SDK has imported it.
    if dill is None or hasattr(CodeType, "co_lnotab"):
        return

    class Code:
        co_lnotab = b""

        def __init__(self, code: object) -> None:
            self._code = code

        def __getattr__(self, name: str) -> object:
            return getattr(self._code, name)

    save = dill.Pickler.dispatch[CodeType]
    dill.Pickler.dispatch[CodeType] = lambda pickler, code: save(pickler, Code(code))


def support_dynamic_resources(directory: Path) -> None:
    """Add the plugin and the patch to Rucket's installation of Pulumi, if it lacks them."""
    # Stacks without dynamic resources must keep working with a read-only cache.
    with suppress(OSError):
        if not (directory / DYNAMIC_PLUGIN).exists():
            _replace_script(directory / DYNAMIC_PLUGIN, _SCRIPT)
        runner = (directory / _PROGRAM_RUNNER).read_text(encoding="utf-8")
        if patch_dill.__name__ not in runner and (main := _MAIN.search(runner)):
            patch = f"# Added by Rucket.\n{inspect.getsource(patch_dill)}\n\npatch_dill()\n\n"
            patched = runner[: main.start()] + patch + runner[main.start() :]
            _replace_script(directory / _PROGRAM_RUNNER, patched)


def _replace_script(path: Path, text: str) -> None:
    """Write a script atomically, because another command may be running it."""
    with tempfile.TemporaryDirectory(dir=path.parent.parent) as staging:
        script = Path(staging) / path.name
        script.write_text(text, encoding="utf-8")
        script.chmod(0o755)
        script.replace(path)
