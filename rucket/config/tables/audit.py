"""The ``[audit]`` configuration table."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, Field, SecretStr

from rucket.config.tables.endpoints import read_url
from rucket.config.tables.section import Section


def _url(secret: SecretStr) -> SecretStr:
    url = secret.get_secret_value()
    problem = "the URL must begin with http:// or https:// and include a host name"
    if url and read_url(url, problem).username is not None:
        raise ValueError(
            "the URL must not contain a user name or password: set audit.secret instead"
        )
    return secret


def _absolute(path: Path) -> Path:
    if not path.is_absolute() or not path.name:
        raise ValueError(
            "the value must be an absolute file path, such as /var/log/rucket/audit.jsonl"
        )
    return path


class AuditSettings(Section):
    """``[audit]``. Used by the gateway processes and the maintenance process.

    Attributes:
        file: absolute path of the file to which audit records are appended as JSON lines.
        file_size_bytes_max: size at which the file is rotated. 0 leaves rotation to another
            program, such as logrotate.
        rotated_files_max: number of rotated files to keep. 0 keeps all of them.
        url: URL of a webhook that receives audit records. It is treated as a secret because it may
            contain a token.
        secret: key used to sign webhook messages.
        timeout_s: timeout for the webhook's response.
        requests: which requests are recorded. ``writes`` omits GET and HEAD requests, unless they
            are refused with status 403. Changes to identities and settings are always recorded.
        queue_bytes_max: memory for undelivered request records, per worker and destination. When it
            is exhausted, request records are dropped and counted.
    """

    file: Annotated[Path, AfterValidator(_absolute)] | None = None
    file_size_bytes_max: int = Field(default=256 * 1024**2, ge=0, le=1 << 50)
    rotated_files_max: int = Field(default=0, ge=0, le=1_000_000)
    url: Annotated[SecretStr, AfterValidator(_url)] = SecretStr("")
    secret: SecretStr = SecretStr("")
    timeout_s: float = Field(default=10.0, gt=0, le=300)
    requests: Literal["all", "writes", "none"] = "all"
    queue_bytes_max: int = Field(default=16 * 1024**2, ge=1024, le=1 << 40)

    @property
    def sink_names(self) -> tuple[str, ...]:
        """The configured destinations. Empty if the audit log is off."""
        configured = {"file": self.file, "webhook": self.url.get_secret_value()}
        return tuple(name for name, target in configured.items() if target)
