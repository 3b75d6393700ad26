"""The ``[outbound]`` table: the proxy for the server's outgoing HTTP requests."""

from __future__ import annotations

import ipaddress
import re
from pathlib import Path
from typing import Final, Self
from urllib.parse import urlsplit

from pydantic import field_validator, model_validator

from rucket.config.tables.endpoints import read_secret_file, read_server_url
from rucket.config.tables.section import Section
from rucket.model.errors import ConfigurationError
from rucket.net.clients.outbound_proxy import DIRECT, Proxy, set_default_proxies

_DOMAIN: Final = re.compile(r"(\*?\.)?[\w-][\w.-]*", re.ASCII)
_URL_ADVICE: Final = (
    "expected a URL such as http://proxy.example.com:3128. Put a user name and password in "
    "proxy_credentials_file"
)


class OutboundSettings(Section):
    """``[outbound]``. Used by all processes.

    Attributes:
        proxy_url: ``http`` URL of the proxy for outgoing HTTP and HTTPS requests. Leave empty to
            connect directly. Traffic within a cluster never uses the proxy.
        proxy_credentials_file: file that contains ``USER:PASSWORD`` for the proxy.
        no_proxy: domains, IP addresses and CIDR networks that are reached directly. Each entry is
            compared with the host in the URL. A domain includes its subdomains.
        proxy_regions: use the proxy for connections to other regions too.
    """

    proxy_url: str = ""
    proxy_credentials_file: Path | None = None
    no_proxy: tuple[str, ...] = ()
    proxy_regions: bool = False

    @field_validator("proxy_url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        if url:
            parts = read_server_url(url, _URL_ADVICE)
            if parts.scheme != "http" or parts.path.strip("/"):
                raise ValueError(_URL_ADVICE)
        return url

    @field_validator("no_proxy")
    @classmethod
    def _check_exceptions(cls, entries: tuple[str, ...]) -> tuple[str, ...]:
        for entry in entries:
            try:
                ipaddress.ip_network(entry, strict=False)
            except ValueError:
                if _DOMAIN.fullmatch(entry) is None:
                    raise ValueError(
                        f"{entry!r} is not a domain, an IP address or a CIDR network. Omit the "
                        "scheme and the port"
                    ) from None
        return entries

    @model_validator(mode="after")
    def _check_proxy(self) -> Self:
        is_used = self.proxy_credentials_file or self.no_proxy or self.proxy_regions
        if is_used and not self.proxy_url:
            raise ValueError("set proxy_url, or remove the other proxy settings")
        return self

    def activate(self) -> None:
        """Applies the settings to this process and its future children.

        Raises:
            ConfigurationError: the credentials file is unreadable or invalid.
        """
        if not self.proxy_url:
            set_default_proxies(DIRECT)
            return
        parts = urlsplit(self.proxy_url)
        proxy = Proxy(parts.hostname or "", parts.port or 80, self.no_proxy, self._credentials())
        set_default_proxies({"http": proxy, "https": proxy})

    def _credentials(self) -> str:
        file, setting = self.proxy_credentials_file, "outbound.proxy_credentials_file"
        if file is None:
            return ""
        credentials = read_secret_file(file, setting, "user name and password")
        if ":" not in credentials:
            raise ConfigurationError(f"{setting}: the file {file} must contain USER:PASSWORD")
        return credentials
