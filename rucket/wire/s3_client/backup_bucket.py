"""Sends requests to the backup bucket, and handles retries, checksums and error messages."""

from __future__ import annotations

import base64
import hashlib
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import BackupTargetError
from rucket.service.bucket_replication.targets import ReplicaRefusedError, TargetUnavailableError
from rucket.wire.s3_client.peer import WrongRegionError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.disk import Buffer
    from rucket.ports.http_peer import PeerResponse
    from rucket.wire.s3_client.peer import S3Peer

_ATTEMPTS_MAX: Final = 5
_RETRY_S: Final = 0.5
_NOT_FOUND: Final = frozenset({"NoSuchKey", "NotFound"})


class S3Location(NamedTuple):
    """The location of backups in another store.

    Attributes:
        prefix: the prefix of all keys. It ends with a slash unless it is empty.
    """

    bucket: str
    prefix: str


class BackupBucket:
    """Sends requests for the keys under one prefix. All methods are blocking."""

    def __init__(self, peer: S3Peer, location: S3Location, sleep: Callable[[float], None]) -> None:
        self._peer = peer
        self._location = location
        self._sleep = sleep

    def request(
        self,
        method: str,
        name: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Buffer = b"",
        *,
        before_attempt: Callable[[], None] = lambda: None,
    ) -> PeerResponse:
        """Sends a request, and retries it after transient errors.

        Args:
            name: the key without the prefix; empty for a request to the bucket.
            before_attempt: called before every attempt. It raises to cancel the request.

        Raises:
            FileNotFoundError: the key does not exist.
            BackupTargetError: the store refused the request or is unreachable.
        """
        key = self._location.prefix + name if name else ""
        if method == "PUT":
            # Buckets with a default Object Lock retention refuse uploads without a checksum.
            digest = hashlib.md5(body, usedforsecurity=False).digest()
            headers = {**(headers or {}), "content-md5": base64.b64encode(digest).decode()}
        for attempt in range(1, _ATTEMPTS_MAX + 1):
            before_attempt()
            try:
                return self._peer.request_blocking(
                    method, self._location.bucket, key, query, headers, body
                )
            except WrongRegionError as error:
                raise self.error(self._region_advice(error)) from error
            except ReplicaRefusedError as error:
                if name and error.code in _NOT_FOUND:
                    raise FileNotFoundError(name) from error
                raise self.error(str(error)) from error
            except TargetUnavailableError as error:
                if attempt == _ATTEMPTS_MAX or error.needs_correction:
                    raise self.error(str(error)) from error
                self._sleep(_RETRY_S * 2**attempt)
        raise AssertionError("the retry loop ended without a result or an error")

    def error(self, reason: str) -> BackupTargetError:
        """Creates an error that names the bucket and its server."""
        location = f"s3://{self._location.bucket}/{self._location.prefix}".rstrip("/")
        return BackupTargetError(f"{location} on {self._peer.peer.host}: {reason}")

    def _region_advice(self, error: WrongRegionError) -> str:
        value = f'"{error.region}"' if error.region else "the bucket's region"
        return (
            f"{str(error).rstrip('.')}. The request was signed for region "
            f"{self._peer.credentials.region}. Set backup.region to {value}, and check that "
            "backup.url is the endpoint of that region."
        )
