"""The ``[backup]`` configuration table, which controls backups of the whole store."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, Self

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.tables.endpoints import check_ca_pem, check_connection, tls_for
from rucket.config.tables.replication import check_url
from rucket.config.tables.section import Section
from rucket.net.clients.client_tls import create_client_context

if TYPE_CHECKING:
    import ssl

S3_SCHEME: Final = "s3://"

_S3_LOCATION: Final = re.compile(r"s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9._/-]{0,500})?")
_PRINTABLE: Final = re.compile(r"[\x21-\x7e]*")


def check_backup_location(location: str) -> str:
    """Validates and returns a backup target: an absolute path or an ``s3://`` URL.

    Raises:
        ValueError: the target has neither form.
    """
    if location.startswith(S3_SCHEME):
        if _S3_LOCATION.fullmatch(location) is None or "//" in location.removeprefix(S3_SCHEME):
            raise ValueError(
                "invalid backup target: expected s3://BUCKET/PREFIX, where the prefix contains "
                "only A-Z a-z 0-9 . _ - /"
            )
    elif location and not location.startswith("/"):
        raise ValueError("invalid backup target: expected an absolute path or s3://BUCKET/PREFIX")
    return location


def _url(url: str) -> str:
    return check_url(url) if url else ""


class BackupSettings(Section):
    """``[backup]``. Used by the leader's maintenance process for scheduled backups, and by ``rucket
    backup``, ``restore`` and ``verify`` to connect to a remote store.

    Attributes:
        target: destination of scheduled backups: a directory that is mounted on all nodes, or
            ``s3://BUCKET/PREFIX``. Leave empty to disable scheduled backups.
        interval_s: interval between scheduled backups.
        keep: number of backups to retain. Older backups are deleted.
        max_bytes_per_s: maximum copy rate. 0 means no limit.
        skip_damaged: skip unreadable objects instead of failing the backup.
        url: URL of the remote store's S3 endpoint.
        access_key: access key for the remote store.
        secret_key: secret key for the remote store.
        region: region used to sign requests to the remote store.
        ca_file: CA certificates (PEM) that verify the remote store, instead of the system's CAs.
        ca_pem: the text of those certificates, as an alternative to `ca_file`.
        fallback_urls: URLs of other nodes of the remote store. After a failed request, Rucket
            continues with the next URL.
        timeout_s: timeout for connecting to the remote store and for each response.
        extend_retention: if the remote bucket has a default Object Lock retention, lock the files
            that a backup reuses for as long as its new files. This takes one request per file.
        plain_sealing_key: store the sealing key in backups without encryption. A restore then needs
            no secret for the access keys, but anyone who reads a backup can sign requests as your
            users.
    """

    target: Annotated[str, AfterValidator(check_backup_location)] = ""
    interval_s: float = Field(default=24 * 60 * 60.0, ge=1, le=366 * 24 * 60 * 60)
    keep: int = Field(default=7, ge=1, le=1000)
    max_bytes_per_s: int = Field(default=0, ge=0, le=1 << 40)
    skip_damaged: bool = False
    url: Annotated[str, AfterValidator(_url)] = ""
    access_key: str = Field(default="", pattern=r"^[\x21-\x7e]{0,128}$")
    secret_key: SecretStr = SecretStr("")
    region: str = Field(default="us-east-1", pattern=r"^[a-zA-Z0-9-]{1,64}$")
    ca_file: Path | None = None
    ca_pem: Annotated[str, AfterValidator(check_ca_pem)] = ""
    fallback_urls: tuple[Annotated[str, AfterValidator(check_url)], ...] = ()
    timeout_s: float = Field(default=60.0, gt=0, le=3600)
    extend_retention: bool = True
    plain_sealing_key: bool = False

    @model_validator(mode="after")
    def _check_store(self) -> Self:
        if _PRINTABLE.fullmatch(self.secret_key.get_secret_value()) is None:
            raise ValueError("secret_key must consist of ASCII characters without whitespace")
        check_connection((self.url, *self.fallback_urls), self.ca_pem, self.ca_file)
        problem = self.missing_setting_message(self.target)
        if problem:
            raise ValueError(problem)
        return self

    def missing_setting_message(self, location: str) -> str:
        """Returns an error message if a setting required for `location` is missing.

        Otherwise, returns an empty string.
        """
        if not location.startswith(S3_SCHEME):
            return ""
        given = {
            "url": self.url,
            "access_key": self.access_key,
            "secret_key": self.secret_key.get_secret_value(),
        }
        missing = [name for name, value in given.items() if not value]
        return f"{missing[0]} is missing, but is required to reach {location}" if missing else ""

    def tls(self) -> ssl.SSLContext | None:
        """Returns the TLS context for the remote store, or None for plain HTTP.

        Raises:
            ConfigurationError: `ca_file` cannot be loaded.
        """
        if self.ca_pem and self.url.startswith("https"):
            return create_client_context(ca_pem=self.ca_pem)
        return tls_for(self.url, self.ca_file, "backup.ca_file")
