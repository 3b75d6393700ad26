"""The ``[tracing]`` configuration table."""

from __future__ import annotations

import math
import re
from typing import Annotated, Final

from pydantic import AfterValidator, Field, SecretStr, field_validator

from rucket.config.tables.endpoints import read_server_url
from rucket.config.tables.section import Section
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.context_tasks import ContextTasks

_PATH: Final = "/v1/traces"
_HEADER: Final = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]+): *([!-~](?:[ -~]*[!-~])?)")
_RESERVED_HEADERS: Final = frozenset(
    {"connection", "content-encoding", "content-length", "content-type", "host"}
    | {"transfer-encoding"}
)


def _url(url: str) -> str:
    """Validates the collector URL and adds the standard OTLP path if it has no path."""
    if not url:
        return url
    parts = read_server_url(
        url,
        "invalid collector URL: expected a URL such as http://collector.example.com:4318, "
        "without a user name or query. Put credentials in tracing.headers",
    )
    if is_metadata_address(parts.hostname or ""):
        raise ValueError("a cloud metadata service cannot be used as a collector")
    return parts._replace(path=_PATH).geturl() if parts.path in {"", "/"} else url


class TracingSettings(Section):
    """``[tracing]``. Used by the gateways and the maintenance process.

    Attributes:
        url: URL of an OpenTelemetry collector that accepts OTLP over HTTP, such as
            ``http://127.0.0.1:4318``. Setting it enables tracing. The path defaults to
            ``/v1/traces``.
        sample_ratio: fraction of requests that start a trace, from 0 to 1. A request with a
            ``traceparent`` header is traced only if its parent trace is sampled.
        headers: headers to send to the collector, such as credentials, each as ``name: value``.
        include_keys: include object keys in spans.
    """

    url: Annotated[str, AfterValidator(_url)] = ""
    sample_ratio: float = Field(default=0.01, ge=0, le=1)
    headers: tuple[SecretStr, ...] = ()
    include_keys: bool = False

    @field_validator("headers")
    @classmethod
    def _check_headers(cls, headers: tuple[SecretStr, ...]) -> tuple[SecretStr, ...]:
        for header in headers:
            found = _HEADER.fullmatch(header.get_secret_value())
            if found is None:
                raise ValueError(
                    "a header must have the form NAME: VALUE and contain only printable ASCII"
                )
            if found[1].lower() in _RESERVED_HEADERS:
                raise ValueError(
                    f"the header {found[1]} is set by the server itself and cannot be configured"
                )
        return headers

    @property
    def is_enabled(self) -> bool:
        """Whether requests are traced."""
        return bool(self.url)

    def create_tasks(self, thread_count: int, waiting_count_max: float = math.inf) -> AsyncioTasks:
        """Creates a `Tasks` implementation that propagates spans if tracing is enabled."""
        kind = ContextTasks if self.is_enabled else AsyncioTasks
        return kind(thread_count, waiting_count_max)

    def header_values(self) -> dict[str, str]:
        """Returns the parsed `headers`."""
        found = (_HEADER.fullmatch(header.get_secret_value()) for header in self.headers)
        return {header[1].lower(): header[2] for header in found if header is not None}
