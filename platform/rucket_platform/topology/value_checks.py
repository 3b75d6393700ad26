"""Validates simple values, such as names and ports, that occur throughout a topology."""

from __future__ import annotations

import ipaddress
import re

from rucket_platform.errors import TopologyError

PORT_MAX = 65535

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")
_DNS_NAME = re.compile(r"((?!-)[A-Za-z0-9-]{1,63}(?<!-)\.)*[A-Za-z][A-Za-z0-9-]{0,62}(?<!-)\.?")
_CONTROL_CHARACTER = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029]")


def check_name(name: str, path: str) -> None:
    """Refuse a name that cannot be part of a DNS name or a directory name."""
    if not _NAME.fullmatch(name):
        raise TopologyError(
            path,
            f"{name!r} is not a valid name. Use 1 to 40 characters from a-z, 0-9 and '-', "
            "and do not start or end with '-'",
        )


def check_unique(names: list[str], path: str, key: str) -> None:
    """Reject a list in which two entries have the same value for the field `key`."""
    for position, name in enumerate(names):
        first = names.index(name)
        if first < position:
            raise TopologyError(
                f"{path}[{position}].{key}",
                f"the value {name!r} is already used in {path}[{first}].{key}. Choose a unique "
                "value",
            )


def check_path(text: str, path: str) -> None:
    """Refuse a file path that cannot be written on one line of a unit file."""
    if _CONTROL_CHARACTER.search(text):
        raise TopologyError(
            path, f"{text!r} contains a control character, such as a line break. Remove it."
        )


def check_port(port: int, path: str) -> None:
    """Refuse a number that is not a TCP port."""
    if not 1 <= port <= PORT_MAX:
        raise TopologyError(path, f"{port} is not a valid port (1 to {PORT_MAX})")


def is_dns_name(address: str) -> bool:
    """Return whether a string is a DNS name, as opposed to an IP address or a mistyped address."""
    return _DNS_NAME.fullmatch(address) is not None


def check_ip_address(address: str, path: str) -> None:
    """Refuse a string that is not an IPv4 or IPv6 address."""
    try:
        ipaddress.ip_address(address)
    except ValueError:
        raise TopologyError(path, f"{address!r} is not an IP address") from None
