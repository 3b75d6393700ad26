"""The ``[events]`` configuration table."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.tables.endpoints import read_url
from rucket.config.tables.section import Section


def _url(secret: SecretStr) -> SecretStr:
    url = secret.get_secret_value()
    if not url:
        return secret
    parts = read_url(url, "the URL must begin with http:// or https:// and include a host name")
    if parts.username is not None:
        raise ValueError(
            "the URL must not contain a user name or password: set events.secret instead"
        )
    return secret


class EventSettings(Section):
    """``[events]``. Used by the maintenance process. The node process uses `backlog_bytes_max`.

    Attributes:
        sink: destination of bucket and object events.
        url: URL of the webhook. It is treated as a secret because it may contain a token.
        secret: key used to sign webhook messages.
        timeout_s: timeout for the webhook's response.
        records_per_message_max: maximum number of events per message.
        poll_interval_ms: interval between checks for new events.
        backlog_bytes_max: maximum amount of log that is retained while the webhook is unreachable.
            A webhook that falls further behind misses events.
    """

    sink: Literal["none", "webhook"] = "none"
    url: Annotated[SecretStr, AfterValidator(_url)] = SecretStr("")
    secret: SecretStr = SecretStr("")
    timeout_s: float = Field(default=10.0, gt=0, le=300)
    records_per_message_max: int = Field(default=100, ge=1, le=10_000)
    poll_interval_ms: int = Field(default=200, ge=10, le=60_000)
    backlog_bytes_max: int = Field(default=1024**3, ge=1024**2, le=1 << 50)

    @model_validator(mode="after")
    def _check_sink(self) -> EventSettings:
        if self.sink == "webhook" and not self.url.get_secret_value():
            raise ValueError('events.url must be set when events.sink is "webhook"')
        return self
