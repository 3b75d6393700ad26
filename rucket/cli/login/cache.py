"""The private files in which ``rucket login`` keeps its settings, refresh token and credentials."""

from __future__ import annotations

import fcntl
import os
import re
import stat
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.model.records import UNDECODABLE

if TYPE_CHECKING:
    from collections.abc import Iterator

_PROFILE: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}")
_LOCK_TIMEOUT_S: Final = 120.0
_LOCK_POLL_S: Final = 0.05


class LoginOptions(msgspec.Struct, frozen=True):
    """The sign-in options, which are reused for later sign-ins with the same profile."""

    issuer: str = ""
    client_id: str = ""
    endpoint: str = ""
    role_arn: str = ""
    scope: str = ""
    duration_s: int = 0
    ca_file: str = ""
    client_secret_file: str = ""


class TemporaryCredentials(msgspec.Struct, frozen=True):
    """Credentials from STS, with the time at which they are due for renewal."""

    access_key_id: str
    secret_access_key: str
    session_token: str
    arn: str
    expires_ms: int
    renew_ms: int


class SavedLogin(msgspec.Struct, frozen=True):
    """The content of a profile's file."""

    options: LoginOptions = LoginOptions()
    refresh_token: str = ""
    credentials: TemporaryCredentials | None = None
    format_version: int = 1


class LoginCache:
    """The cache file of a profile, in a directory that only its owner can access."""

    def __init__(self, profile: str) -> None:
        if _PROFILE.fullmatch(profile) is None:
            raise ConfigurationError(
                f"--profile: {profile!r} is not valid. Use up to 64 characters from A-Z a-z 0-9 "
                "_ . -"
            )
        base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
        self._directory = Path(base) / "rucket" / "login"
        self.path = self._directory / f"{profile}.json"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Locks the cache against other processes, because a refresh token may be single-use.

        Raises:
            OperatingError: Other users can access the directory, or waiting for the lock timed out.
        """
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        status = self._directory.stat()
        if status.st_uid != os.getuid() or stat.S_IMODE(status.st_mode) & 0o077:
            raise OperatingError(
                f"{self._directory} holds credentials, so it must belong to you and be "
                f"inaccessible to other users. Run `chmod 700 {self._directory}`"
            )
        with open(f"{self.path}.lock", "wb", opener=_open_privately) as lock:
            deadline_s = time.perf_counter() + _LOCK_TIMEOUT_S
            while not _try_lock(lock.fileno()):
                if time.perf_counter() >= deadline_s:
                    raise OperatingError(
                        f"another `rucket login` process has locked {self.path}. Stop that "
                        "process and try again"
                    )
                time.sleep(_LOCK_POLL_S)
            yield

    def read(self) -> SavedLogin:
        """Returns the saved login, or an empty `SavedLogin` if the file is missing or damaged."""
        try:
            return json_decoder(SavedLogin).decode(self.path.read_bytes())
        except (FileNotFoundError, *UNDECODABLE):
            return SavedLogin()

    def write(self, login: SavedLogin) -> None:
        """Replaces the file atomically. The caller must hold the lock."""
        temporary = self.path.with_name(f"{self.path.name}.new")
        with open(temporary, "wb", opener=_open_privately) as file:
            file.write(msgspec.json.encode(login))
        temporary.replace(self.path)


def _open_privately(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
