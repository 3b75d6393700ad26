"""Renders a node's `rucket.toml`.

The output is deterministic, including the key order, so comparing two files reveals whether the
settings changed. The file contains the root secret and must be readable only by its owner.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket_platform.topology import is_loopback

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology import SettingValue

CONSOLE = "console"

_BARE_KEY = re.compile(r"[A-Za-z0-9_-]+")
_HEADER = (
    "# Written by the deployment; change the stack file instead: the next `up` overwrites this.\n"
)


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The complete contents of a node's `rucket.toml`.

    Attributes:
        data_dir: The absolute path of the data directory, or of the first of `machine.disks`.
        sections: Additional settings by section. They must not repeat the other fields.
    """

    bind: str
    port: int
    metrics_port: int
    s3_region: str
    data_dir: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    sections: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict)

    @property
    def endpoint(self) -> str:
        """The URL at which the node is reachable from its own machine."""
        return client_url(join_address(self.bind, self.port), self.sections.get("server", {}))

    @property
    def console_port(self) -> int | None:
        """The port of the web console, or None if the console is off."""
        port = str(self.sections.get(CONSOLE, {}).get("bind", "")).rpartition(":")[2]
        return int(port) if port else None

    @property
    def client_ports(self) -> list[int]:
        """The S3 API port, the metrics port, and the web console port if the console is enabled."""
        ports = (self.port, self.metrics_port, self.console_port)
        return [port for port in ports if port is not None]


def render(settings: ServerSettings) -> str:
    """Render the settings as TOML."""
    has_parity = "disks" in settings.sections.get("machine", {})
    sections: dict[str, dict[str, SettingValue]] = {
        "server": {
            "bind": join_address(settings.bind, settings.port),
            "region": settings.s3_region,
        },
        "storage": {} if has_parity else {"data_dir": settings.data_dir},
        "auth": {
            "access_key": settings.access_key_id,
            "secret_key": settings.secret_access_key,
        },
        "metrics": {
            "enabled": True,
            "bind": metrics_bind(settings.bind, settings.sections),
            "port": settings.metrics_port,
        },
    }
    for name, values in settings.sections.items():
        sections.setdefault(name, {}).update(values)
    return _HEADER + render_sections(sections)


def render_sections(sections: Mapping[str, Mapping[str, SettingValue]]) -> str:
    """Render sections, whose names may contain dots, as TOML."""
    # Sort the sections, because Pulumi does not preserve the order of stored keys.
    blocks = [_section(name, values) for name, values in sorted(sections.items()) if values]
    return "".join(blocks)


def metrics_bind(bind: str, sections: Mapping[str, Any]) -> str:
    """Return the address of the metrics. They have no authentication, so the default is local."""
    declared = sections.get("metrics")
    if isinstance(declared, dict) and "bind" in declared:
        return str(declared["bind"])
    return bind if is_loopback(bind) else "127.0.0.1"


def console_settings(bind: str, port: int) -> dict[str, SettingValue]:
    """Return the `[console]` settings that turn the web console on."""
    return {"enabled": True, "bind": join_address(bind, port)}


def client_url(address: str, server: Mapping[str, Any]) -> str:
    """Return the URL for `address`, using HTTPS if the `[server]` section has a certificate."""
    return f"{'https' if server.get('tls_cert') else 'http'}://{address}"


def join_address(host: str, port: int) -> str:
    """Format `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _section(name: str, values: Mapping[str, SettingValue]) -> str:
    path = ".".join(_key(part) for part in name.split("."))
    lines = [f"{_key(key)} = {_value(value)}" for key, value in sorted(values.items())]
    return f"\n[{path}]\n" + "\n".join(lines) + "\n"


def _key(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else _text(key)


def _value(value: SettingValue | dict[str, Any]) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return "[" + ", ".join(_value(item) for item in value) + "]"
    if isinstance(value, dict):
        entries = (f"{_key(key)} = {_value(item)}" for key, item in sorted(value.items()))
        return "{" + ", ".join(entries) + "}"
    if isinstance(value, str):
        return _text(value)
    return repr(value)


def _text(text: str) -> str:
    # TOML basic strings use JSON's escapes, but allow neither surrogate pairs nor a literal DEL.
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
