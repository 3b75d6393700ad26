"""Reads the resource counters of Rucket's nodes from their metrics."""

from __future__ import annotations

import math
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING

import httpx
lazy from prometheus_client.parser import text_string_to_metric_families

from loadtests.errors import LoadTestError
from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import proxy_for

if TYPE_CHECKING:
    from collections.abc import Sequence

    from prometheus_client.samples import Sample

CPU, STARTED = "process_cpu_seconds_total", "process_start_time_seconds"
_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Reading:
    """The metrics of a node at a time on this machine's monotonic clock."""

    url: str
    at_s: float
    samples: tuple[Sample, ...]

    @classmethod
    def parse(cls, url: str, at_s: float, text: str) -> Reading:
        """Parse the Prometheus text format.

        Raises:
            ValueError: The text has another format.
        """
        families = text_string_to_metric_families(text)
        return cls(url, at_s, tuple(sample for family in families for sample in family.samples))

    def series(self, name: str, **labels: str) -> list[Sample]:
        """Return the series that have the given labels and a known value."""
        return [
            sample
            for sample in self.samples
            if sample.name == name
            and labels.items() <= sample.labels.items()
            and not math.isnan(sample.value)
        ]

    def total(self, name: str, **labels: str) -> float | None:
        """Return the sum of the matching series, or None if there are none."""
        found = self.series(name, **labels)
        return sum(sample.value for sample in found) if found else None

    @property
    def host(self) -> tuple[str, str]:
        """The node's kernel and its network namespace. An unknown host counts as a separate one."""
        for sample in self.series("rucket_host_info"):
            return sample.labels["boot_id"], sample.labels["network_namespace"]
        return self.url, ""

    @property
    def is_leader(self) -> bool:
        """Whether the node orders the writes. A single server does so too."""
        return self.total("rucket_cluster_is_leader") != 0


def read_nodes(urls: Sequence[str]) -> list[Reading]:
    """Read all nodes at the same time.

    Raises:
        LoadTestError: A node does not return its metrics.
    """
    with ThreadPoolExecutor(len(urls)) as threads:
        responses = list(threads.map(_fetch, urls))
    readings = []
    for url, (at_s, text) in zip(urls, responses, strict=True):
        try:
            if isinstance(text, Exception):
                raise text
            readings.append(Reading.parse(url, at_s, text))
        except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
            raise LoadTestError(
                f"cannot read the metrics at {url}: {str(error).partition(chr(10))[0]}. Check the "
                "node's `metrics.bind`, or pass reachable addresses with --metrics."
            ) from error
    return readings


def _fetch(url: str) -> tuple[float, str | Exception]:
    """Return errors as values, because gevent prints those that end a thread."""
    try:
        response = httpx.get(
            url,
            timeout=_TIMEOUT_S,
            trust_env=False,
            proxy=proxy_for(url),
            verify=ssl_context_for(None),
        )
        return time.monotonic(), response.raise_for_status().text
    except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
        return time.monotonic(), error


def check_nodes(nodes: Sequence[Reading]) -> None:
    """Check that the readings describe one whole, healthy store of a kind that can be sized.

    Raises:
        LoadTestError: They do not.
    """
    for node in nodes:
        if problem := _problem_of(node, len(nodes)):
            raise LoadTestError(f"cannot measure the node at {node.url}: {problem}")
    identities = {(node.host, *(one.value for one in node.series(STARTED))) for node in nodes}
    if len(identities) < len(nodes) or sum(node.is_leader for node in nodes) != 1:
        raise LoadTestError(
            "the metrics must come from the different nodes of one cluster, which must have a "
            "leader. Check --metrics and `rucket admin status`."
        )


def _problem_of(node: Reading, node_count: int) -> str:
    if not node.series(CPU, role="node") or not node.series("rucket_cpu_limit_cores"):
        return "it reports no CPU time by process role. Sizing needs Rucket 0.8.0 or later."
    if any("instance" in sample.labels for sample in node.series(CPU)):
        return "it is a machine with parity. Measure a single server or a cluster."
    if node.series("rucket_database_available"):
        return "its metadata is in a database, whose cost is unknown. Measure a cluster with Raft."
    members = node.series("rucket_cluster_node_in_reach")
    if not all(member.value for member in members):
        return "it cannot reach all nodes. Wait until the cluster is healthy."
    if (count := len(members) or 1) != node_count:
        return (
            f"its store has {count} node(s), but there are metrics of {node_count}. Pass the "
            "address of each node with --metrics, or select one --region of a stack."
        )
    return ""
