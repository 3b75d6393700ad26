"""The ``[events]`` table of the configuration."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.endpoints import read_url
from rucket.config.section import Section


def _url(secret: SecretStr) -> SecretStr:
    url = secret.get_secret_value()
    if not url:
        return secret
    parts = read_url(url, "a URL begins with http:// or https:// and a host")
    if parts.username is not None:
        raise ValueError("a URL with a user name or password isn't taken; set events.secret")
    return secret


class EventSettings(Section):
    """``[events]``; obeyed by the maintenance process, backlog_bytes_max by the node process.

    Attributes:
        sink: receiver of events on buckets and objects: none, or a webhook.
        url: URL of the webhook. It may hold a token, so it is kept secret.
        secret: key that messages are signed with.
        timeout_s: time for an answer.
        records_per_message_max: events in one message at most.
        poll_interval_ms: pause between two looks for new events.
        backlog_bytes_max: backlog of the log that is kept while the webhook can't be reached. One
            that is further behind misses events.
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
            raise ValueError("events.sink = webhook needs events.url")
        return self
