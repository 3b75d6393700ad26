"""The ``[replication]`` table of the configuration: other servers that replicas go to."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, Self

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.endpoints import read_server_url, tls_for
from rucket.config.section import Section
from rucket.net.metadata_addresses import is_metadata_address
from rucket.observe.replication_metrics import LOCAL

if TYPE_CHECKING:
    import ssl

_URL_ADVICE: Final = (
    "a URL such as https://s3.eu-central-1.amazonaws.com, without user name, path and query"
)
_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?")
_ACCESS_KEY: Final = re.compile(r"[\x21-\x7e]{3,128}")
_SECRET: Final = re.compile(r"[\x21-\x7e]{8,128}")


def _name(name: str) -> str:
    if _NAME.fullmatch(name) is None or name == LOCAL:
        raise ValueError(f"a name is 1 to 32 of a-z 0-9 -, no hyphen at an end, and not {LOCAL}")
    return name


def check_url(url: str) -> str:
    """Returns the URL of an S3 endpoint.

    Raises:
        ValueError: it is none.
    """
    parts = read_server_url(url, _URL_ADVICE)
    if parts.path not in {"", "/"}:
        raise ValueError(_URL_ADVICE)
    if is_metadata_address(parts.hostname or ""):
        raise ValueError("a cloud's metadata service is no S3 server")
    return url


def _access_key(text: str) -> str:
    if _ACCESS_KEY.fullmatch(text) is None:
        raise ValueError("3 to 128 printable ASCII characters without blanks")
    return text


def _secret(secret: SecretStr) -> SecretStr:
    if _SECRET.fullmatch(secret.get_secret_value()) is None:
        raise ValueError("8 to 128 printable ASCII characters without blanks")
    return secret


class ReplicationTargetSettings(Section):
    """``[[replication.targets]]``; names are known to every gateway process, the rest is obeyed by
    the maintenance process.

    Attributes:
        name: name in replication rules, as in ``arn:aws:s3:NAME::BUCKET``: 1 to 32 of ``a-z 0-9 -``
        url: URL of the S3 endpoint.
        access_key: access key of the user there who writes the replicas.
        secret_key: secret key of that user.
        region: region that requests are signed for.
        users: names of users whose buckets may be replicated there, or ``*`` for all; the root
            user's may always.
        ca_file: certificate authorities (PEM) for the target's certificate, in place of the
            system's.
    """

    name: Annotated[str, AfterValidator(_name)]
    url: Annotated[str, AfterValidator(check_url)]
    access_key: Annotated[str, AfterValidator(_access_key)]
    secret_key: Annotated[SecretStr, AfterValidator(_secret)]
    region: str = Field(default="us-east-1", pattern=r"^[a-zA-Z0-9-]{1,64}$")
    users: tuple[str, ...] = ()
    ca_file: Path | None = None

    def tls(self) -> ssl.SSLContext | None:
        """Which certificates are believed; None for http.

        Raises:
            ConfigurationError: the file can't be used.
        """
        setting = f"replication.targets: {self.name}: ca_file"
        return tls_for(self.url, self.ca_file, setting)


class ReplicationSettings(Section):
    """``[replication]``; obeyed by the maintenance process.

    Attributes:
        targets: other servers that buckets may be replicated to.
        max_bytes_per_s: rate to all targets together at most; 0: no limit.
        objects_at_once: objects sent to one target at a time.
        timeout_s: time for connecting to a target, and for each answer.
    """

    targets: tuple[ReplicationTargetSettings, ...] = ()
    max_bytes_per_s: int = Field(default=0, ge=0, le=1 << 40)
    objects_at_once: int = Field(default=8, ge=1, le=64)
    timeout_s: float = Field(default=60.0, gt=0, le=3600)

    @model_validator(mode="after")
    def _check_names(self) -> Self:
        names = [target.name for target in self.targets]
        repeated = sorted({name for name in names if names.count(name) > 1})
        if repeated:
            raise ValueError(f"two targets are called {repeated[0]!r}")
        return self

    def users_by_target(self) -> dict[str, frozenset[str]]:
        """Whose buckets may be replicated to each target."""
        return {target.name: frozenset(target.users) for target in self.targets}
