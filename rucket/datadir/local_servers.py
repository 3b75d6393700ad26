"""Lets local commands find a running server whose root key was generated.

Such a server keeps its endpoint and key in ``run/client.json``, and locks that file while it runs.
A command ignores an unlocked file, because another program may have taken the port. The server also
leaves the path of its data directory in the user's state directory, so that a command needs no
options in any working directory.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from collections.abc import Iterator

_RECORD: Final = Path("run", "client.json")

_log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LocalServer:
    """What a client on this machine needs to act as a server's root user.

    Attributes:
        tls_cert: the absolute path of the server's certificate, or an empty string without TLS.
    """

    endpoint: str
    region: str
    access_key: str
    secret_key: str = field(repr=False)
    tls_cert: str = ""


@contextmanager
def publish_server(data_dir: Path, server: LocalServer) -> Iterator[None]:
    """Makes a server known to local commands. A failure does not prevent the start."""
    content = json.dumps({"network": _network_id(), "server": asdict(server)}).encode()
    name = hashlib.sha256(os.fsencode(data_dir)).hexdigest()[:32]
    with ExitStack() as stack:
        try:
            stack.enter_context(_locked_file(data_dir / _RECORD, content))
            stack.enter_context(_locked_file(_pointer_directory() / name, os.fsencode(data_dir)))
        except (OSError, OperatingError) as error:
            _log.info(
                "cannot register the server, so `rucket admin` may not find it without options",
                reason=str(error),
            )
        yield


def running_server(data_dir: Path) -> LocalServer | None:
    """Returns the server that runs on a data directory, if its root key was generated.

    Raises:
        PermissionError: the directory belongs to another user.
    """
    try:
        record = json.loads(_read_if_locked(data_dir / _RECORD))
        # The same address belongs to another program in another container.
        return LocalServer(**record["server"]) if record["network"] == _network_id() else None
    except PermissionError:
        raise
    except OSError, ValueError, KeyError, TypeError:
        return None


def running_servers() -> list[LocalServer]:
    """Returns this user's running servers with generated root keys, one for each endpoint."""
    directory, found = _pointer_directory(), dict[str, LocalServer]()
    with suppress(OSError, OperatingError):
        for name in OsDisk().list_directory(str(directory), layout.SERVER_POINTERS):
            with suppress(OSError):
                path = _read_if_locked(directory / name)
                if path and (server := running_server(Path(os.fsdecode(path)))):
                    found[server.endpoint] = server
    return [found[endpoint] for endpoint in sorted(found)]


def _pointer_directory() -> Path:
    home = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 -- the user may have no home
    return Path("/", home, "rucket-servers")


def _network_id() -> int:
    try:
        return Path("/proc/self/ns/net").stat().st_ino
    except OSError:
        return 0


@contextmanager
def _locked_file(path: Path, content: bytes) -> Iterator[None]:
    """Keeps a private file in place and locked. The file appears only when it is complete."""
    OsDisk().make_directory(str(path.parent))
    temporary = path.with_name(f"{path.name}.new")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.write(descriptor, content)
        temporary.rename(path)
        yield
    finally:
        with suppress(OSError):
            path.unlink()
        os.close(descriptor)


def _read_if_locked(path: Path) -> bytes:
    with path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return file.read()
        return b""
