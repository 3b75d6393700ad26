"""Reads the Prometheus metrics of a stack's nodes and of its canary.

The metrics ports of hosts and pods are private, so the request is sent from the host or the pod.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import httpx
from prometheus_client.parser import text_string_to_metric_families

from rucket_platform.errors import PlatformError, ServerUnreachable
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.hosts.host_node import HostNodeKind, host_plan
from rucket_platform.provider.regions.helm_release import HelmReleaseKind, release_plan
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.services.canary import CanaryKind
from rucket_platform.provider.services.canary_pod import CanaryPodKind
from rucket_platform.substrates.pods import Pods

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from prometheus_client.samples import Sample

    from rucket_platform.topology import Host

_TIMEOUT_S: Final = 10.0
_CANARY_POD_URL: Final = "http://127.0.0.1:9089/metrics"
_FETCH: Final = (
    "import sys, urllib.request as r; o = r.build_opener(r.ProxyHandler({})); "
    f"print(o.open(sys.argv[1], timeout={_TIMEOUT_S}).read().decode())"
)


@dataclass(frozen=True, slots=True)
class Metrics:
    """The samples of one or more processes.

    Attributes:
        failures: The reason for each process whose samples are missing.
    """

    samples: Sequence[Sample] = ()
    failures: Sequence[str] = ()

    def select(self, name: str, **labels: str) -> list[Sample]:
        """Return the samples of a metric that have the given labels."""
        named = (sample for sample in self.samples if sample.name == name)
        return [sample for sample in named if labels.items() <= sample.labels.items()]

    def largest(self, name: str, **labels: str) -> float | None:
        """Return the largest value of a metric, or None if no process reports it."""
        return max((sample.value for sample in self.select(name, **labels)), default=None)


def parse_metrics(text: str) -> Metrics:
    """Parse the text format of Prometheus."""
    families = text_string_to_metric_families(text)
    return Metrics([sample for family in families for sample in family.samples])


def region_metrics(resources: Sequence[Mapping[str, Any]], region: str) -> Metrics:
    """Read the metrics of all nodes of a region."""
    readers: list[Callable[[], str]] = []
    for resource in resources:
        kind, state = resource["type"], resource.get("outputs") or {}
        if state.get("region") != region or resource.get("delete"):
            continue
        if kind == NodeKind.token:
            readers.append(partial(_fetch, state["metrics"]))
        elif kind == HostNodeKind.token:
            readers.append(partial(_fetch_on_host, host_plan(state).host, state["metrics"]))
        elif kind == HelmReleaseKind.token:
            plan = release_plan(plaintext(state))
            url = f"http://127.0.0.1:{urlsplit(state['metrics']).port}/metrics"
            readers += [
                partial(plan.pods.execute, f"pod/{plan.name}-{number}", _fetch_command(url))
                for number in range(int(plan.values["replicaCount"]))
            ]
    return _read_all(readers)


def has_canary(resources: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether the stack has deployed a canary."""
    return any(one["type"] in (CanaryKind.token, CanaryPodKind.token) for one in resources)


def canary_metrics(resources: Sequence[Mapping[str, Any]]) -> Metrics:
    """Read the metrics of the stack's canary."""
    readers: list[Callable[[], str]] = []
    for resource in (one for one in resources if not one.get("delete")):
        if resource["type"] == CanaryKind.token:
            plan = CanaryKind().plan(plaintext(resource["outputs"]))
            fetch = _fetch if plan.host is None else partial(_fetch_on_host, plan.host)
            readers.append(partial(fetch, plan.metrics))
        elif resource["type"] == CanaryPodKind.token:
            state = plaintext(resource["outputs"])
            pods = Pods(state["region"], state["namespace"], state.get("context"))
            arguments = ("exec", f"deployment/{pods.release}-canary", "--")
            readers.append(partial(pods.kubectl, *arguments, *_fetch_command(_CANARY_POD_URL)))
    return _read_all(readers)


def _read_all(readers: Sequence[Callable[[], str]]) -> Metrics:
    def read(reader: Callable[[], str]) -> Metrics:
        try:
            return parse_metrics(reader())
        except PlatformError as error:
            return Metrics(failures=[str(error)])
        except ValueError:
            return Metrics(failures=["the metrics port returned text that contains no metrics"])

    with ThreadPoolExecutor(max_workers=max(1, len(readers))) as pool:
        parts = list(pool.map(read, readers))
    return Metrics(
        [sample for part in parts for sample in part.samples],
        [failure for part in parts for failure in part.failures],
    )


def _fetch(url: str) -> str:
    try:
        return httpx.get(url, timeout=_TIMEOUT_S, trust_env=False).raise_for_status().text
    except httpx.HTTPError as error:
        raise ServerUnreachable(f"cannot read {url}: {error}") from error


def _fetch_on_host(host: Host, url: str) -> str:
    request: messages.MetricsRequest = {"url": url, "timeout_s": _TIMEOUT_S}
    return call(host, messages.READ_METRICS, request)["text"]


def _fetch_command(url: str) -> tuple[str, ...]:
    return ("python3", "-c", _FETCH, url)
