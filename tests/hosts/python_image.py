"""An image with this machine's Python and nothing else, as `docker save` writes one.

It stands for `python:3.15-slim`, which no test has to get from a registry.
"""

import hashlib
import io
import json
import os
import platform
import re
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

NAME = "python:of-this-machine"
PYTHON = Path(sys.executable).resolve()
# Wheels need them, Python does not.
_FURTHER_LIBRARIES = (
    *("libstdc++.so.6", "libgcc_s.so.1", "libz.so.1"),
    *("libdl.so.2", "libpthread.so.0", "libresolv.so.2", "librt.so.1", "libutil.so.1"),
)
_LINKS = {name: f"usr/{name}" for name in ("bin", "lib", "lib64")}


def save_python(archive: Path, settings: Mapping[str, object] | None = None) -> None:
    """Write the image of this Python to `archive`."""
    layer = archive.with_name("layer.tar")
    write_python_layer(layer, [Path("/usr/bin/setpriv")])  # python:3.15-slim has it too
    save_image(archive, NAME, [layer], settings or {})
    layer.unlink()


def write_python_layer(layer: Path, programs: Sequence[Path] = ()) -> None:
    """Write this Python to `layer`, with further `programs`."""
    write_layer(layer, [PYTHON, *programs], Path(sysconfig.get_path("stdlib")).resolve())
    with tarfile.open(layer, "a") as file:
        file.addfile(_link("usr/bin/python3", str(PYTHON)))


def write_layer(layer: Path, programs: Sequence[Path], *folders: Path) -> None:
    """Write `programs` and `folders` to `layer`, with the libraries that they load."""
    libraries = _libraries([*programs, *(path for one in folders for path in one.rglob("*.so"))])
    with tarfile.open(layer, "w", dereference=True) as file:
        for name, target in _LINKS.items():
            file.addfile(_link(name, target))
        for path in (*programs, *folders, *libraries):
            file.add(path, arcname=str(path).lstrip("/"), filter=_needed)


def save_image(
    archive: Path, name: str, layers: Sequence[Path], settings: Mapping[str, object]
) -> None:
    """Write an image to `archive`; `settings` are its `Entrypoint`, `Env`, `User` and so on."""
    config = {
        "architecture": architecture(),
        "os": "linux",
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{_digest(one)}" for one in layers]},
    }
    manifest = {"Config": "config.json", "RepoTags": [name], "Layers": [one.name for one in layers]}
    with tarfile.open(archive, "w") as file:
        for title, document in (("config.json", config), ("manifest.json", [manifest])):
            text = json.dumps(document).encode()
            entry = tarfile.TarInfo(title)
            entry.size = len(text)
            file.addfile(entry, io.BytesIO(text))
        for layer in layers:
            file.add(layer, arcname=layer.name)


def architecture() -> str:
    """That of this machine, as container engines call it."""
    return {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]


def _link(name: str, target: str) -> tarfile.TarInfo:
    link = tarfile.TarInfo(name)
    link.type, link.linkname = tarfile.SYMTYPE, target
    return link


def _libraries(programs: list[Path]) -> list[Path]:
    """What they load, where the loader looks for it."""
    said = _said("ldd", *map(str, programs))
    found = {word for line in said.splitlines() for word in line.split() if word.startswith("/")}
    paths = {Path(word.rstrip(":")) for word in found} - set(programs)
    folder = Path("/usr/lib") / str(sysconfig.get_config_var("MULTIARCH"))
    paths |= {folder / name for name in _FURTHER_LIBRARIES}
    # /lib is a link to /usr/lib, here as in the image.
    return sorted({Path(os.path.normpath(re.sub(r"^/lib", "/usr/lib", str(one)))) for one in paths})


def _needed(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    # Bytecode stays: in a read-only root, every start would compile the standard library.
    return None if entry.name.endswith(("/test", "/site-packages", ".a")) else entry


def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _said(*command: str) -> str:
    return subprocess.check_output(command, text=True).strip()
