"""A cluster whose admin API gives scripted responses, with real directories for one node."""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any

import httpx

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import SubstrateError
from rucket_platform.settings_file.server_config import ServerSettings
from rucket_platform.substrates import data_directories
from rucket_platform.substrates.disk_changes import DiskLayout
from rucket_platform.substrates.substrate import NodePlan

NODE = "eu-1"


class ScriptedCluster:
    """The `Peers` of node eu-1, and its `NodeDisks`.

    Attributes:
        verdicts: The results of the next safety checks. The last one repeats.
        missing: The next backlogs of eu-1. The last one repeats.
        device_states: The next states of the devices outside the data directory. Likewise.
        events: The checks, stops and starts, in their order.
    """

    def __init__(self, root: Path, disks: str = "a", size: int = 3) -> None:
        self._root = root
        self.members = [f"eu-{number}" for number in range(1, size + 1)]
        self.down: set[str] = set()
        self.verdicts: list[bool] = [True]
        self.missing = [0]
        self.device_states = ["drained"]
        self.events: list[str] = []
        self.refuses_to_start = False
        self._is_running = False
        self.present = self.plan(disks)
        self._known = self._layout().directories[1:]
        self.run(self.present)
        self.events.clear()

    def plan(self, disks: str, **more: Any) -> NodePlan:
        """A plan with these directories, of which the first is the data directory."""
        first, *others = (str(self._root / name) for name in disks.split())
        sections: dict[str, Any] = {}
        if others:
            sections["storage"] = {
                "devices": [{"path": one} for one in (f"{first}/blobs", *others)]
            }
        if len(self.members) > 1:
            peers = [f"{name}=127.0.0.1:{port}" for port, name in enumerate(self.members, 1)]
            sections["cluster"] = {"peers": peers, "secret": "s"}
        settings = ServerSettings("127.0.0.1", 1, 2, "eu", first, "root", "hush", sections)
        return NodePlan("eu", NODE, self._root, (), settings, start_timeout_s=0.0, **more)

    def settings(self, name: str) -> Mapping[str, Any]:
        del name
        sections = self.present.settings.sections
        storage = {**sections.get("storage", {}), "data_dir": self.present.settings.data_dir}
        return {**sections, "storage": storage}

    def ready(self, names: Sequence[str]) -> list[str]:
        return [one for one in names if one not in self.down and (one != NODE or self._is_running)]

    def admin(self, name: str) -> AdminClient:
        connection = Connection(f"http://{name}", "eu", "root", "hush")
        return AdminClient(connection, httpx.MockTransport(self._respond))

    def host_problem(self, name: str) -> str:
        del name
        return ""

    def region_lock(self) -> AbstractContextManager[None]:
        return nullcontext()

    def deployment_lock(self) -> AbstractContextManager[None]:
        return nullcontext()

    def is_running(self) -> bool:
        return self._is_running

    def stop(self) -> None:
        self._is_running = False
        self.events.append("stop")

    def run(self, plan: NodePlan) -> None:
        if self.refuses_to_start:
            raise SubstrateError("The settings are invalid.")
        self.present, self._is_running = plan, True
        words = []
        for path in map(Path, self._layout().directories):
            is_draining = self._layout().blob_devices.get(str(path), {}).get("draining")
            words.append(path.name + (":draining" if is_draining else ""))
            words[-1] += "" if (path / "reserve").exists() else ":empty"
            path.mkdir(exist_ok=True)
            (path / "reserve").touch()
        index = Path(plan.settings.data_dir, "index")
        index.mkdir(exist_ok=True)
        (index / "index.db").touch()
        self.events.append(f"run {' '.join(words)}")

    def contents(self, paths: Sequence[str]) -> dict[str, str]:
        return {path: data_directories.content_of(path) for path in paths}

    def retire(self, paths: Sequence[str]) -> None:
        for path in paths:
            data_directories.retire(path)

    def erase(self, paths: Sequence[str], keep: Sequence[str]) -> None:
        for path in paths:
            data_directories.erase(path, keep)

    def _layout(self) -> DiskLayout:
        return DiskLayout.from_settings(
            self.present.settings.data_dir, self.present.settings.sections
        )

    def _respond(self, request: httpx.Request) -> httpx.Response:
        route = request.url.path.rpartition("/")[2]
        if request.method == "DELETE":
            self.events.append(f"forget {route}")
            return httpx.Response(204)
        if route == "nodes":
            missing = _next(self.missing)
            nodes = [
                {
                    "name": one,
                    "role": "follower",
                    "work": [missing * (one == NODE), 0, 0, 0],
                    "is_counting": False,
                }
                for one in self.ready(self.members)
            ]
            return httpx.Response(200, json={"nodes": nodes})
        if route == "devices":
            state = _next(self.device_states)
            devices = [
                {"number": number, "path": path, "state": state, "used_bytes": 1}
                for number, path in enumerate(self._known, 1)
            ]
            return httpx.Response(200, json={"devices": devices})
        is_safe = _next(self.verdicts)
        self.events.append(f"{route} {request.url.params['nodes']}: {is_safe}")
        return httpx.Response(200, json={"is_safe": is_safe, "reasons": ["Blobs are at risk."]})


def _next(script: list[Any]) -> Any:
    return script.pop(0) if len(script) > 1 else script[0]
