"""The ``[replication]`` configuration table, which lists remote targets for bucket replication."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, Self

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.tables.endpoints import check_ca_pem, check_connection, read_server_url, tls_for
from rucket.config.tables.section import Section
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.observe.metrics.replication_metrics import LOCAL

if TYPE_CHECKING:
    import ssl

_URL_ADVICE: Final = (
    "expected a URL such as https://s3.eu-central-1.amazonaws.com, without a user name, path or "
    "query"
)
_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?")
_ACCESS_KEY: Final = re.compile(r"[\x21-\x7e]{3,128}")
_SECRET: Final = re.compile(r"[\x21-\x7e]{8,128}")


def _name(name: str) -> str:
    if _NAME.fullmatch(name) is None or name == LOCAL:
        raise ValueError(
            "a target name must consist of 1 to 32 lowercase letters, digits and hyphens, and "
            f"must not start or end with a hyphen. The name `{LOCAL}` is reserved"
        )
    return name


def check_url(url: str) -> str:
    """Validates and returns the URL of an S3 endpoint.

    Raises:
        ValueError: the URL is not a valid endpoint.
    """
    parts = read_server_url(url, _URL_ADVICE)
    if parts.path not in {"", "/"}:
        raise ValueError(_URL_ADVICE)
    if is_metadata_address(parts.hostname or ""):
        raise ValueError("a cloud metadata service cannot be used as an S3 endpoint")
    return url


def _access_key(text: str) -> str:
    if _ACCESS_KEY.fullmatch(text) is None:
        raise ValueError(
            "invalid access key: expected 3 to 128 printable ASCII characters without whitespace"
        )
    return text


def _secret(secret: SecretStr) -> SecretStr:
    if _SECRET.fullmatch(secret.get_secret_value()) is None:
        raise ValueError(
            "invalid secret key: expected 8 to 128 printable ASCII characters without whitespace"
        )
    return secret


class ReplicationTargetSettings(Section):
    """``[[replication.targets]]``. Used by the maintenance process. The gateway processes use the
    target names to validate rules.

    Attributes:
        name: name of the target in replication rules, as in ``arn:aws:s3:NAME::BUCKET``. Use 1 to
            32 characters from ``a-z 0-9 -``
        url: URL of the target's S3 endpoint.
        access_key: access key used to write replicas to the target.
        secret_key: secret key used to write replicas to the target.
        region: region used to sign requests to the target.
        users: users whose buckets may replicate to this target, or ``*`` for all users. The root
            user is always allowed.
        ca_file: CA certificates (PEM) that verify the target, instead of the system's CAs.
        ca_pem: the text of those certificates, as an alternative to `ca_file`.
        fallback_urls: URLs of other nodes of the same cluster. After a failed request, Rucket
            continues with the next URL.
    """

    name: Annotated[str, AfterValidator(_name)]
    url: Annotated[str, AfterValidator(check_url)]
    access_key: Annotated[str, AfterValidator(_access_key)]
    secret_key: Annotated[SecretStr, AfterValidator(_secret)]
    region: str = Field(default="us-east-1", pattern=r"^[a-zA-Z0-9-]{1,64}$")
    users: tuple[str, ...] = ()
    ca_file: Path | None = None
    ca_pem: Annotated[str, AfterValidator(check_ca_pem)] = ""
    fallback_urls: tuple[Annotated[str, AfterValidator(check_url)], ...] = ()

    @model_validator(mode="after")
    def _check_connection(self) -> Self:
        check_connection((self.url, *self.fallback_urls), self.ca_pem, self.ca_file)
        return self

    def tls(self) -> ssl.SSLContext | None:
        """Returns the TLS context for the target, or None for plain HTTP.

        Raises:
            ConfigurationError: `ca_file` cannot be loaded.
        """
        if self.ca_pem and self.url.startswith("https"):
            return create_client_context(ca_pem=self.ca_pem)
        setting = f"replication.targets: {self.name}: ca_file"
        return tls_for(self.url, self.ca_file, setting)


class ReplicationSettings(Section):
    """``[replication]``. Used by the maintenance process.

    Attributes:
        targets: remote servers that buckets may replicate to.
        max_bytes_per_s: maximum combined transfer rate to all targets. 0 means no limit.
        objects_at_once: maximum number of objects sent to each target concurrently. Above 8, the
            number grows only while transfers are fast.
        timeout_s: timeout for connecting to a target, and for a request that makes no progress.
    """

    targets: tuple[ReplicationTargetSettings, ...] = ()
    max_bytes_per_s: int = Field(default=0, ge=0, le=1 << 40)
    objects_at_once: int = Field(default=64, ge=1, le=64)
    timeout_s: float = Field(default=60.0, gt=0, le=3600)

    @model_validator(mode="after")
    def _check_names(self) -> Self:
        names = [target.name for target in self.targets]
        repeated = sorted({name for name in names if names.count(name) > 1})
        if repeated:
            raise ValueError(f"two targets have the same name, {repeated[0]!r}")
        return self

    def users_by_target(self) -> dict[str, frozenset[str]]:
        """Returns the users whose buckets may replicate to each target."""
        return {target.name: frozenset(target.users) for target in self.targets}
