"""A substrate that runs nothing, and the properties of a sample node."""

from pathlib import Path
from typing import Any

from rucket_platform.substrates.substrate import ConfigStatus, NodePlan, NodeStatus, Observation

NODE_TYPE = "rucket:platform:Node"


class FakeSubstrate:
    """Runs nothing; remembers what it was asked to run."""

    def __init__(self) -> None:
        self.plans: list[NodePlan] = []
        self.seen = Observation(NodeStatus.RUNNING, ConfigStatus.AS_DECLARED, 1)
        self.removed: list[tuple[Path, bool]] = []

    def ensure(self, plan: NodePlan) -> Observation:
        self.plans.append(plan)
        return self.seen

    def observe(self, plan: NodePlan) -> Observation:
        del plan
        return self.seen

    def status(self, directory: Path, endpoint: str) -> tuple[NodeStatus, int | None]:
        del directory, endpoint
        return self.seen.status, self.seen.pid

    def remove(self, directory: Path, data_dir: Path, *, delete_data: bool, **_: bool) -> None:
        del data_dir
        self.removed.append((directory, delete_data))


def inputs(**changes: Any) -> dict[str, Any]:
    return {
        "directory": "/state/eu/eu-1",
        "region": "eu",
        "node": "eu-1",
        "command": ["rucket"],
        "bind": "127.0.0.1",
        "port": 1,
        "metrics_port": 2,
        "s3_region": "eu",
        "data_dir": "/state/eu/eu-1/data",
        "access_key_id": "root",
        "secret_access_key": "hush",
        "sections": {"server": {"workers": 2}},
        "data": "keep",
        "start_timeout_s": 60,
        "status": "running",
        "config": "as declared",
        **changes,
    }


def state(**changes: Any) -> dict[str, Any]:
    computed = {"endpoint": "http://127.0.0.1:1", "metrics": "m", "pid": 7, "version": "0.1.0"}
    return {**inputs(), **computed, **changes}


def urn(resource_type: str) -> str:
    return f"urn:pulumi:test::rucket::rucket:platform:Region${resource_type}::name"
