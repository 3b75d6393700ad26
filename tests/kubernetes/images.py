"""The images that a local Kubernetes runs, made without a container engine or a registry.

Rucket's is what `platform/image/Dockerfile` says, which only copies, above this machine's Python.
"""

import io
import json
import re
import shlex
import sys
import tarfile
from functools import partial
from pathlib import Path
from typing import Final

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket_platform.image.context import ContextPlan, prepare_context
from rucket_platform.substrates.peers import locked
from tests.deploy.project import REPOSITORY
from tests.hosts.python_image import architecture, save_image, write_layer, write_python_layer

RUCKET_IMAGE: Final = "localhost/rucket:test"
NEXT_IMAGE: Final = "localhost/rucket:next"
"""A release after this one: the same, with a cluster version more."""
NEXT_ARCHIVE: Final = "next.archive"
SANDBOX_IMAGE: Final = "localhost/sandbox:test"
_SLEEP: Final = Path("/usr/bin/sleep")
# For the first line of the command `rucket`, and for the chart's pause before a pod stops.
_PROGRAMS: Final = (Path("/usr/bin/env"), _SLEEP)
_PATH: Final = "PATH=/usr/local/bin:/usr/bin"


def save_images(directory: Path) -> None:
    """Write the images to `directory`; nodes load each `NAME.image` at their first start."""
    context = REPOSITORY / "dist" / "kubernetes"  # where dependencies stay for the next run
    context.mkdir(parents=True, exist_ok=True)
    plan = ContextPlan(context, architecture(), sys.version_info[:2])
    base, own = directory / "base.tar", directory / "rucket.tar"
    with locked(context):
        prepare_context(plan, lambda _: None)
        settings = _follow_dockerfile(context, own)
        _write_next_layer(context, directory / "next.tar")
    write_python_layer(base, _PROGRAMS)
    save_image(directory / "rucket.image", RUCKET_IMAGE, [base, own], settings)
    save_image(directory / NEXT_ARCHIVE, NEXT_IMAGE, [base, own, directory / "next.tar"], settings)
    # The process that holds a pod's namespaces has nothing to do but to be there.
    idle = {"Entrypoint": [str(_SLEEP), "infinity"], "User": "65535:65535"}
    write_layer(directory / "sandbox.tar", [_SLEEP])
    save_image(directory / "sandbox.image", SANDBOX_IMAGE, [directory / "sandbox.tar"], idle)


def _write_next_layer(context: Path, layer: Path) -> None:
    module = Path("app/rucket/state/cluster_version.py")
    source = (context / module).read_text()
    files = {
        module: source.replace(
            f"NEWEST_CLUSTER_VERSION: Final = {NEWEST_CLUSTER_VERSION}",
            f"NEWEST_CLUSTER_VERSION: Final = {NEWEST_CLUSTER_VERSION + 1}",
        ),
        # By this name a layer removes a file of those below: the module's bytecode.
        **{
            module.parent / "__pycache__" / f".wh.{bytecode.name}": ""
            for bytecode in (context / module.parent).glob(f"__pycache__/{module.stem}.*")
        },
    }
    with tarfile.open(layer, "w") as file:
        for path, text in files.items():
            entry = tarfile.TarInfo(f"opt/rucket/{path}")
            entry.size = len(text.encode())
            file.addfile(entry, io.BytesIO(text.encode()))


def _follow_dockerfile(context: Path, layer: Path) -> dict[str, object]:
    """Write what it copies to `layer`; return the settings that a pod goes by."""
    environment = [_PATH]
    settings: dict[str, object] = {"Env": environment}
    text = (context / "Dockerfile").read_text().replace("\\\n", " ")
    with tarfile.open(layer, "w") as file:
        for instruction, rest in re.findall(r"^([A-Z]+) (.*)$", text, re.MULTILINE):
            assert instruction not in {"RUN", "ADD"}, f"{instruction} takes a container engine"
            if instruction == "COPY":
                *options, source, target = shlex.split(rest)
                owner = options[0].removeprefix("--chown=") if options else "0:0"
                file.add(context / source, target.lstrip("/"), filter=partial(_owned_by, owner))
            elif instruction == "ENV":
                environment += shlex.split(rest)
            elif instruction == "USER":
                settings["User"] = rest
            elif instruction in {"ENTRYPOINT", "CMD"}:
                settings[instruction.capitalize()] = json.loads(rest)
    return settings


def _owned_by(owner: str, entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid = map(int, owner.split(":"))
    entry.uname = entry.gname = ""
    return entry
