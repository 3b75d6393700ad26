"""A fake systemd and sample inputs for monitoring on a host."""

from typing import Any


def inputs(**changes: Any) -> dict[str, Any]:
    return {
        "stack": "test",
        "directory": "/none",
        "port": 9090,
        "grafana_port": 3000,
        "retention": "15d",
        "scraped": ["eu/eu-1=http://10.0.0.1:9001/metrics"],
        "host": {"name": "a", "address": "10.0.0.1", "user": "me"},
        "data": "keep",
        "start_timeout_s": 60,
        "status": "running",
        **changes,
    }


class Systemd:
    """What the agent has run, and which services that left active."""

    def __init__(self) -> None:
        self.active: set[str] = set()
        self.started: list[str] = []

    def run(self, *command: str, may_fail: bool = False) -> str:
        del may_fail
        _, verb, *rest = command
        unit = rest[-1] if rest else ""
        if verb == "restart":
            self.active.add(unit)
            self.started.append(unit)
        elif verb in ("stop", "disable"):
            self.active.discard(unit)
        return "active" if verb == "is-active" and unit in self.active else ""
