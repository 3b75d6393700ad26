"""A stack's Prometheus, dashboards and alerts, with the real engine, servers and Prometheus."""

import shutil
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from mypy_boto3_s3 import S3Client

from rucket_platform.errors import WaitTimeout
from rucket_platform.wait import wait_until
from tests.deploy import queries
from tests.deploy.project import LOOPBACK, Project, Topology, region, region_of_three, s3_client
from tests.deploy.queries import Alert, PanelQuery, Prometheus, Selector
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer

WAIT_S_MAX: Final = 240.0
NODES: Final = {("eu", "eu-1"), ("eu", "eu-2"), ("eu", "eu-3"), ("us", "us-1")}
IN_FLIGHT_MAX: Final = 4

OF_CLUSTERS: Final = {
    f"region: {title}"
    for title in (
        *("Leader", "Reachable voters", "Nodes not ready", "Under-replicated blobs"),
        *("Node reachability", "Raft log lag", "Elections", "Clocks", "Repair"),
        *("Nodes to spare", "Disks to spare"),
    )
}
"""Panels that are empty for a region of one node."""

NOT_PROVOKED: Final = {
    "rucket_bucket_import_running": "exists only while an object import is running",
    "rucket_database_available": "needs a metadata database",
    'rucket_database_errors_total{cause="exhausted"}': "needs a metadata database",
    "rucket_declaration_not_in_force": "needs a declaration that differs from the stored access",
    "rucket_grant_names_nobody": "needs a policy that allows a missing user or role",
    "rucket_hlc_waits_total": "begins with the first wait, and these regions have the same clock",
    "rucket_role_trusts_any_repository": "needs a role that only earlier releases could store",
    "rucket_storage_device_undrainable": "is only there for a device that is being drained",
    'up{job="rucket", pod!=""}': "exists only in Kubernetes",
    **{
        selector: "begins with the first hold for such a reason"
        for alert in queries.alerts()
        for selector in queries.selectors(alert.expression)
        if selector.startswith("rucket_job_held_seconds{")
    },
}
"""Metrics of which this fleet need have no series, each with the reason."""


@pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus isn't installed")
@pytest.mark.timeout(900)
def test_dashboards_and_alerts_find_what_they_ask_for_while_a_stack_runs(project: Project) -> None:
    """A cluster and a single node replicate, are used, and have their troubles. Each query has
    numbers for each region and node, or its panel says why not.
    """
    port, grafana_port, canary_port = free_ports(3)
    url = f"http://{LOOPBACK}:{port}"
    with _webhook() as webhook, closing(Prometheus(url)) as prometheus:
        monitoring = {"port": port, "grafana_port": grafana_port}
        monitoring |= {"canary": True, "canary_port": canary_port}
        project.declare({"monitoring": monitoring, **_fleet(webhook, project.directory)})
        up = project.run("up")
        traffic = _Traffic(project)
        _set_quota(project, "photos")
        wait_until(
            lambda: (
                _nodes([labels for labels, _ in prometheus.now('up{job="rucket"} == 1')]) == NODES
            ),
            timeout_s=WAIT_S_MAX,
            description="metrics of all nodes",
        )
        offered = queries.choices(prometheus, queries.dashboards()["node"])
        panels = queries.panel_queries(prometheus)
        empty = [panel for panel in panels if _is_rightly_empty(panel)]
        asked = [*(set(panels) - set(empty)), *_selectors(), *_alerts()]
        faults = _lasting_faults(prometheus, asked, traffic.once)
        rules = [rule for group in prometheus.request("rules")["groups"] for rule in group["rules"]]

        assert not faults, "\n".join(f"{one} {fault}" for one, fault in faults.items())
        assert _nodes(offered) == NODES
        assert [one for one in empty if one.fault(prometheus) and not one.no_value] == []
        assert {rule["name"] for rule in rules} == {alert.name for alert in queries.alerts()}
        assert [rule for rule in rules if rule["health"] == "err"] == []
        assert [alert for alert in prometheus.request("alerts")["alerts"] if _has_gaps(alert)] == []
        assert f"Prometheus: {url}" in up.out
        # It fails where a node is slow to answer, which is not what is tried here.
        assert f"monitoring {url}" in project.terminal().type("make status || true").out
        project.run("down")
    assert project.processes() == []


def _fleet(webhook: str, directory: Path) -> Topology:
    """Two regions that use all of which there are metrics."""
    buckets = [
        {"name": name, "versioning": "Enabled", "force_destroy": True}
        for name in ("photos", "copies", "refusing")
    ]
    eu = region_of_three("eu", buckets=[*buckets, {"name": "plain", "force_destroy": True}])
    us = region("us")
    for one in (eu, us):
        backups = directory / f"backups-{one['name']}"
        backups.mkdir()
        one["settings"]["backup"] = {"target": str(backups)}
        for node in one["nodes"]:
            (node["geo_port"],) = free_ports(1)
    us["settings"]["server"]["requests_in_flight_max"] = IN_FLIGHT_MAX
    settings = {
        "events": {"sink": "webhook", "url": webhook},
        "audit": {"file": str(directory / "audit.jsonl")},
        "notifications": {"webhook": [{"name": "hook", "url": webhook}]},
        "storage.access_logs": {"interval_s": 1},
    }
    return {"data": "delete", "replicate": True, "settings": settings, "regions": [eu, us]}


def _set_quota(project: Project, bucket: str) -> None:
    """Set both limits, because a quota metric exists only for a limit that is set."""
    eu = project.regions()["eu"]
    root_key = {
        "RUCKET_ACCESS_KEY": eu["access_key_id"],
        "RUCKET_SECRET_KEY": eu["secret_access_key"],
    }
    project.terminal(root_key).type(
        f".venv/bin/rucket admin quota set {bucket} --size 1GiB --objects 100000 "
        f"--endpoint {eu['endpoints'][0]}"
    )


class _Traffic:
    """Clients of all nodes, whose requests succeed, are wrong, are too many, and meet damage."""

    def __init__(self, project: Project) -> None:
        self._clients = [
            s3_client({**found, "endpoints": [endpoint]})
            for _, found in sorted(project.regions().items())
            for endpoint in found["endpoints"]
        ]
        self._data = project.node_directory("us", "us-1") / "data"
        first, self._single = self._clients[0], self._clients[-1]
        # Neither takes what it is sent: one lacks the policy for logs, and one versioning.
        logging: Any = {"LoggingEnabled": {"TargetBucket": "copies", "TargetPrefix": "logs/"}}
        replication: Any = {"Role": "any", "Rules": [_rule(1, "copies"), _rule(2, "refusing")]}
        _insist(first.put_bucket_logging, Bucket="photos", BucketLoggingStatus=logging)
        _insist(first.put_bucket_replication, Bucket="photos", ReplicationConfiguration=replication)
        suspended: Any = {"Status": "Suspended"}
        _insist(first.put_bucket_versioning, Bucket="refusing", VersioningConfiguration=suspended)
        _insist(self._single.put_object, Bucket="plain", Key="lost", Body=bytes(3_000_000))
        _insist(first.head_object, Bucket="plain", Key="lost")

    def once(self) -> None:
        """Some requests to each node. On a busy machine any may fail, which is traffic too."""
        for client in self._clients:
            with suppress(BotoCoreError, ClientError):
                client.put_object(Bucket="photos", Key="cat.jpg", Body=bytes(10_000))
                client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read()
                client.get_object(Bucket="photos", Key="no-such-key")
        for blob in self._data.glob("**/blobs/files/*/*"):
            blob.unlink(missing_ok=True)
        with suppress(BotoCoreError, ClientError):
            self._single.get_object(Bucket="plain", Key="lost")["Body"].read()
        with suppress(OSError):
            _overload(self._single)


def _overload(client: S3Client) -> None:
    """Begin more uploads than the server takes; each is told to go on, or to slow down."""
    url = urlsplit(client.generate_presigned_url("put_object", {"Bucket": "plain", "Key": "slow"}))
    head = (
        f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\n"
        "Content-Length: 1000\r\nExpect: 100-continue\r\n\r\n"
    )
    with ExitStack() as uploads:
        for _ in range(IN_FLIGHT_MAX + 1):
            upload = uploads.enter_context(socket.create_connection((LOOPBACK, url.port), 10))
            upload.sendall(head.encode())
            upload.recv(1024)


def _rule(priority: int, bucket: str) -> dict[str, Any]:
    return {
        "ID": bucket,
        "Priority": priority,
        "Filter": {},
        "Status": "Enabled",
        "DeleteMarkerReplication": {"Status": "Disabled"},
        "Destination": {"Bucket": f"arn:aws:s3:::{bucket}"},
    }


def _insist(request: Callable[..., object], **arguments: Any) -> None:
    """Repeat a request until it succeeds: what it needs may be on its way from another region."""
    errors: list[Exception] = []

    def succeeds() -> bool:
        try:
            request(**arguments)
        except (BotoCoreError, ClientError) as error:
            errors.append(error)
            return False
        return True

    try:
        wait_until(succeeds, timeout_s=WAIT_S_MAX, description=request.__name__)
    except WaitTimeout as timeout:
        raise timeout from errors[-1]


def _lasting_faults(
    prometheus: Prometheus, asked: list[PanelQuery | Selector | Alert], use: Callable[[], None]
) -> dict[PanelQuery | Selector | Alert, str]:
    """Those that don't go while the fleet is used after each scrape; a rate takes two of them."""
    faults = dict.fromkeys(asked, "wasn't asked")
    last_scrapes: list[float] = []

    def are_gone() -> bool:
        nonlocal faults, last_scrapes
        scrapes = sorted(value for _, value in prometheus.now("timestamp(up)"))
        if scrapes != last_scrapes:
            last_scrapes = scrapes
            use()
            faults = {one: fault for one in faults if (fault := one.fault(prometheus))}
        return not faults

    with suppress(WaitTimeout):
        wait_until(are_gone, timeout_s=WAIT_S_MAX, description="answers to all queries")
    return faults


def _selectors() -> set[Selector]:
    expressions = [alert.expression for alert in queries.alerts()]
    for dashboard in queries.dashboards().values():
        expressions += [target["expr"] for _, target in queries.targets(dashboard)]
    found = {selector for expression in expressions for selector in queries.selectors(expression)}
    return {Selector(selector) for selector in found - NOT_PROVOKED.keys()}


def _alerts() -> list[Alert]:
    """Those that have a metric with series."""
    return [
        alert
        for alert in queries.alerts()
        if set(queries.selectors(alert.expression)) - NOT_PROVOKED.keys()
    ]


def _is_rightly_empty(query: PanelQuery) -> bool:
    is_of_a_single_node = query.region == "us" and query.panel in OF_CLUSTERS
    return is_of_a_single_node or any(name in query.expression for name in NOT_PROVOKED)


def _has_gaps(alert: dict[str, Any]) -> bool:
    """Whether a label or value that its texts name came out as nothing."""
    texts = alert["annotations"].values()
    return any("  " in text or "<" in text or text != text.strip() for text in texts)


def _nodes(found: list[dict[str, str]]) -> set[tuple[str, str]]:
    return {(labels["region"], labels["node"]) for labels in found}


class _Receiver(StubHandler):
    def do_POST(self) -> None:
        self.read_body()
        self.respond(HTTPStatus.NO_CONTENT)


@contextmanager
def _webhook() -> Iterator[str]:
    """The URL of one that takes all events."""
    with StubServer(_Receiver) as server:
        yield server.url
