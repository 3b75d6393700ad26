"""The ``[backup]`` table of the configuration: where backups of the whole store go."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, Self

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.endpoints import tls_for
from rucket.config.replication import check_url
from rucket.config.section import Section

if TYPE_CHECKING:
    import ssl

S3_SCHEME: Final = "s3://"

_S3_PLACE: Final = re.compile(r"s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9._/-]{0,500})?")
_PRINTABLE: Final = re.compile(r"[\x21-\x7e]*")


def check_place(place: str) -> str:
    """Returns a directory or a place in another store.

    Raises:
        ValueError: it is neither.
    """
    if place.startswith(S3_SCHEME):
        if _S3_PLACE.fullmatch(place) is None or "//" in place.removeprefix(S3_SCHEME):
            raise ValueError("write s3://BUCKET/PREFIX, the prefix of A-Z a-z 0-9 . _ - /")
    elif place and not place.startswith("/"):
        raise ValueError("an absolute path, or s3://BUCKET/PREFIX")
    return place


def _url(url: str) -> str:
    return check_url(url) if url else ""


class BackupSettings(Section):
    """``[backup]``; obeyed by the maintenance process of the node that leads, and by ``rucket
    backup``, ``restore`` and ``verify``, to which it says how another store is reached.

    Attributes:
        target: place of scheduled backups: a directory that all nodes have mounted, or
            ``s3://BUCKET/PREFIX``. Empty: no schedule.
        interval_s: time from one backup to the next.
        keep: backups that are kept; older ones are removed.
        max_bytes_per_s: rate of copying at most; 0: no limit.
        skip_damaged: a backup is made without objects that can't be read. Otherwise one of them
            prevents it.
        url: URL of the other store's S3 endpoint.
        access_key: access key of a user there.
        secret_key: secret key of that user.
        region: region that requests are signed for.
        ca_file: certificate authorities (PEM) for the other store's certificate, in place of the
            system's.
        timeout_s: time for connecting to it, and for each answer.
    """

    target: Annotated[str, AfterValidator(check_place)] = ""
    interval_s: float = Field(default=24 * 60 * 60.0, ge=1, le=366 * 24 * 60 * 60)
    keep: int = Field(default=7, ge=1, le=1000)
    max_bytes_per_s: int = Field(default=0, ge=0, le=1 << 40)
    skip_damaged: bool = False
    url: Annotated[str, AfterValidator(_url)] = ""
    access_key: str = Field(default="", pattern=r"^[\x21-\x7e]{0,128}$")
    secret_key: SecretStr = SecretStr("")
    region: str = Field(default="us-east-1", pattern=r"^[a-zA-Z0-9-]{1,64}$")
    ca_file: Path | None = None
    timeout_s: float = Field(default=60.0, gt=0, le=3600)

    @model_validator(mode="after")
    def _check_store(self) -> Self:
        if _PRINTABLE.fullmatch(self.secret_key.get_secret_value()) is None:
            raise ValueError("secret_key has blanks, or isn't ASCII")
        problem = self.problem_with(self.target)
        if problem:
            raise ValueError(problem)
        return self

    def problem_with(self, place: str) -> str:
        """The setting that is missing for backups to go to a place; empty if none is."""
        if not place.startswith(S3_SCHEME):
            return ""
        given = {
            "url": self.url,
            "access_key": self.access_key,
            "secret_key": self.secret_key.get_secret_value(),
        }
        missing = [name for name, value in given.items() if not value]
        return f"{missing[0]} is missing: {place} is in another store" if missing else ""

    def tls(self) -> ssl.SSLContext | None:
        """Which certificates are believed; None for http.

        Raises:
            ConfigurationError: the file can't be used.
        """
        return tls_for(self.url, self.ca_file, "backup.ca_file")
