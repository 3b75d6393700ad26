"""An in-memory Kubernetes API and admin API for the scripts of the chart."""

from typing import Any

from admin_api import AdminApi, AdminError, UnsupportedError, Verdict
from workload import GATE, STATE_LABEL, Pod, Workload, read_workload


class FakeKubernetes:
    """The StatefulSet `store`, with ready pods of revision `a` and their claims."""

    namespace = "storage"

    def __init__(self, replicas: int = 3, volumes: tuple[str, ...] = ("data",)) -> None:
        self.replicas, self.revision, self.exists = replicas, "a", True
        self.sizes = dict.fromkeys(volumes, "1Ti")
        self.ports = ["s3", "metadata"] if replicas > 1 else ["s3"]
        self.pods: dict[str, dict[str, Any]] = {}
        self.claims = {f"{v}-store-{n}": "1Ti" for v in volumes for n in range(replicas)}
        self.events: list[str] = []
        self.pod_annotations: dict[str, str] = {}
        self._uid = 0
        for ordinal in range(replicas):
            self.start(ordinal)

    def start(self, ordinal: int, *, is_serving: bool = True, is_held: bool = False) -> None:
        """Creates or replaces a pod, with the current revision and volumes."""
        self._uid += 1
        name = f"store-{ordinal}"
        met = {
            "ContainersReady": is_serving,
            "Ready": is_serving and not is_held,
            GATE: not is_held,
        }
        labels = {"controller-revision-hash": self.revision}
        self.pods[name] = {
            "metadata": {"name": name, "uid": str(self._uid), "labels": labels},
            "spec": {
                **self._spec(list(self.sizes)),
                "nodeName": f"machine-{ordinal}",
                "readinessGates": [{"conditionType": GATE}],
            },
            "status": {"conditions": [{"type": k, "status": str(v)} for k, v in met.items()]},
        }

    def workload(self) -> Workload:
        return read_workload(self, "store")

    def states(self) -> list[str | None]:
        return [pod["metadata"]["labels"].get(STATE_LABEL) for pod in self.pods.values()]

    def request(self, method: str, resource: str, body: Any = None) -> Any:
        match method, resource.partition("?")[0].split("/"):
            case "GET", ["statefulsets", _]:
                return self._stateful_set() if self.exists else None
            case "DELETE", ["statefulsets", _]:
                assert body == {"propagationPolicy": "Orphan"}
                self.exists = False
            case "GET", ["pods"]:
                return {"items": list(self.pods.values())}
            case "PATCH", ["pods", name, *_] if "labels" in body["metadata"]:
                labels = self.pods[name]["metadata"]["labels"] | body["metadata"]["labels"]
                self.pods[name]["metadata"]["labels"] = {k: v for k, v in labels.items() if v}
            case "PATCH", ["pods", name, "status"]:
                containers, ready, gate = self.pods[name]["status"]["conditions"]
                gate["status"], ready["status"] = "True", containers["status"]
            case "DELETE", ["pods", name]:
                del self.pods[name]
            case "GET", ["persistentvolumeclaims"]:
                return {"items": [_claim(*each) for each in self.claims.items()]}
            case "PATCH", ["persistentvolumeclaims", name]:
                self.claims[name] = body["spec"]["resources"]["requests"]["storage"]
            case _:
                assert (method, resource) == ("POST", "events")
                self.events.append(f"{body['reason']}: {body['message']}")
        return None

    def _spec(self, volumes: list[str]) -> dict[str, Any]:
        ports = [{"name": name} for name in self.ports]
        server = {"name": "rucket", "ports": ports, "readinessProbe": {"httpGet": {}}}
        return {"containers": [server], "volumes": [{"name": name} for name in volumes]}

    def _stateful_set(self) -> dict[str, Any]:
        return {
            "metadata": {"uid": "set", "generation": 1, "annotations": {"checksum/pod": "old"}},
            "spec": {
                "replicas": self.replicas,
                "selector": {"matchLabels": {"app": "store"}},
                "template": {
                    "metadata": {"annotations": self.pod_annotations},
                    "spec": self._spec([]),
                },
                "volumeClaimTemplates": [_claim(*each) for each in self.sizes.items()],
            },
            "status": {"observedGeneration": 1, "updateRevision": self.revision},
        }


def _claim(name: str, size: str) -> dict[str, Any]:
    spec = {"resources": {"requests": {"storage": size}}, "volumeName": "bound"}
    return {"metadata": {"name": name}, "spec": spec}


class FakeCluster(AdminApi):
    """The admin API of healthy nodes. `is_safe` is the verdict, and None means a 404."""

    def __init__(self, count: int = 3) -> None:
        super().__init__("pods.example.com")
        healthy = {"role": "follower", "state": "member", "is_counting": False}
        self.members = {f"store-{n}": {**healthy, "work": [0, 0, 0, 0]} for n in range(count)}
        self.is_safe: bool | None = True
        self.error: AdminError | None = None
        self.devices: list[dict[str, str]] = []
        self.removals: list[str] = []

    def request(self, pod: Pod, method: str, target: str, *_: Any, **__: Any) -> Any:
        if self.error:
            raise self.error
        if target == "/_cluster/nodes":
            return {"nodes": [{"name": name, **node} for name, node in self.members.items()]}
        if target == "/_admin/v1/devices":
            return {"devices": self.devices}
        if method == "DELETE":
            self.removals.append(target.rpartition("/")[2])
            del self.members[self.removals[-1].partition("?")[0]]
            return {}
        if self.is_safe is None:
            raise UnsupportedError(pod.name)
        return {"is_safe": self.is_safe, "reasons": [] if self.is_safe else ["Blobs are at risk."]}


class ImmediateCheck:
    """A `BackgroundCheck` without the thread."""

    def __init__(self, admin: AdminApi, check: str) -> None:
        self._admin, self._check = admin, check

    def poll(self, workload: Workload, name: str) -> Verdict:
        return self._admin.check(workload.pods, self._check, [name])
