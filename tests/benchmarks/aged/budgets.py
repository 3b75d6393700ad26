"""Counts what each job costs on an aged cluster that uses every feature, and sets its budget."""

import random
import sys
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from rucket.ports.jobs import JobName
from tests.benchmarks.aged import counting, store
from tests.benchmarks.aged.nodes import Node
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.notification_receiver import Receiver
from tests.support.polling import wait_until
from tests.support.regions import SECRET
from tests.support.server import RucketProcess, free_ports, start_together

SHAPE = store.Shape(5000, segment_size_bytes=1024 * 1024)
CHANGE_COUNT = 40
_DAILY = (JobName.SCRUB, JobName.BACKUP, JobName.CHECKPOINTS, JobName.REGION_COMPARISON)
_NODE_COUNT = 3
_WAIT_S = 300.0
_VERSIONING = {"Status": "Enabled"}


@dataclass(frozen=True)
class Budget:
    """The reads, rows and messages that a job may use on all three nodes together.

    Attributes:
        per_s: The allowance for polling, which depends on the duration of a phase.
        per_restart: Readers of the log search for their position within a log segment.
        per_blob: The allowance for each stored blob. Only jobs that visit all data have one.
    """

    per_s: tuple = (20, 100, 10)
    per_segment: tuple = (50, 10, 1)
    per_change: tuple = (20, 30, 5)
    per_restart: tuple = (0, 0, 0)
    per_blob: tuple = (0, 0, 0)


_LOG_READER = Budget(per_s=(40, 200, 10), per_restart=(4000, 0, 0))
BUDGETS = {
    JobName.GARBAGE: Budget(),
    JobName.ORPHANS: Budget(),
    JobName.MISSED_DELETIONS: _LOG_READER,
    JobName.COMPACTION: Budget(),
    JobName.DRAIN: Budget(),
    JobName.CHECKPOINTS: Budget(per_blob=(0, 10, 0)),
    JobName.HISTORY: Budget(),
    JobName.KEY_ROTATION: Budget(),
    JobName.LIFECYCLE: Budget(),
    JobName.SCRUB: Budget(per_blob=(5, 25, 0)),
    JobName.EVENTS: _LOG_READER,
    JobName.NOTIFICATIONS: _LOG_READER,
    JobName.ACCESS_LOGS: Budget(),
    JobName.AUDIT: Budget(),
    JobName.BACKUP: Budget(per_blob=(1, 4, 0)),
    JobName.BUCKET_REPLICATION: _LOG_READER,
    JobName.REPLICATION_TARGETS: Budget(),
    JobName.REGION_REPLICATION: Budget(per_s=(40, 800, 20), per_restart=(4000, 0, 0)),
    JobName.REGION_COMPARISON: Budget(per_s=(20, 1500, 10), per_blob=(0, 4, 0.01)),
    JobName.REGION_REFETCH: Budget(),
    # A restarted node compares the references of all its blobs with its summaries.
    JobName.REPAIR: Budget(per_s=(40, 200, 10), per_restart=(5000, 20_000, 0)),
    JobName.SURPLUS: Budget(),
    JobName.ABSENT_REPLICAS: Budget(per_restart=(0, 20_000, 0)),
    JobName.REBALANCE: Budget(),
    JobName.RE_ENCODING: Budget(),
    counting.OTHER: Budget(per_s=(500, 5000, 200), per_restart=(4000, 20_000, 100)),
}
"""The budgets for `SHAPE`."""


@dataclass(frozen=True)
class Phase:
    """What the jobs used while something happened. `counts` has a job and a kind as its key."""

    title: str
    duration_s: float
    change_count: int
    restart_count: int
    segment_count: int
    blob_count: int
    counts: dict

    def limit(self, job, kind):
        """Returns how much of a kind the job may use in this phase."""
        budget, place = BUDGETS[job], counting.KINDS.index(kind)
        return round(
            budget.per_s[place] * self.duration_s
            + budget.per_segment[place] * self.segment_count
            + budget.per_change[place] * self.change_count
            + budget.per_restart[place] * self.restart_count
            + budget.per_blob[place] * self.blob_count
        )

    def excesses(self):
        """Describes each count that exceeds its budget."""
        return [
            f"{self.title}: {job} used {count:,} {kind}, but its budget is {limit:,}"
            for (job, kind), count in sorted(self.counts.items())
            if count > (limit := self.limit(job, kind))
        ]


def measure_phases(directory, shape):
    """Returns the phases, and the names of the jobs that the cluster ran."""
    first = RucketProcess(directory / "first", {"storage": _storage(shape)})
    store.fill(first, shape)
    with first:
        store.age(Node(first), shape)
    counters, cluster, phases = directory / "counters", Cluster(directory, first), []
    counters.mkdir()
    servers = list(cluster.servers.values())
    with ExitStack() as stack:
        region = _use_all_features(directory, shape, servers, stack.enter_context(Receiver()))
        for server in servers:
            server.command = (sys.executable, "-m", counting.__name__, str(counters))
        region.spawn()  # A new region is not ready until the other region has joined.
        stack.callback(region.kill)
        start_together(servers, stack)
        node = Node(servers[0])
        _configure_buckets(node)
        join = "geo", "join", "--yes", "-e", servers[0].endpoint
        wait_until(lambda: run_rucket(*join).returncode == 0, "the regions have joined")
        region.wait_ready(_WAIT_S)
        names = sorted({job["name"] for job in node.jobs()})
        routine = [name for name in names if name not in (JobName.SCRUB, JobName.REBALANCE)]
        _await_copies(shape, servers, region)
        node.run(*routine, timeout_s=_WAIT_S)

        @contextmanager
        def phase(title, change_count=0, restart_count=0):
            time.sleep(2 * counting.SAVE_INTERVAL_S)
            before, began_s = counting.read_counts(counters), time.perf_counter()
            yield
            time.sleep(2 * counting.SAVE_INTERVAL_S)
            counts = counting.read_counts(counters) - before
            segment_count = sum(1 for one in servers for _ in one.data_dir.rglob("*.seg"))
            sizes = change_count, restart_count, segment_count, _NODE_COUNT * shape.live_count
            phases.append(Phase(title, time.perf_counter() - began_s, *sizes, counts))

        hourly = [name for name in routine if name not in _DAILY]
        with phase("A pass without changes"):
            node.run(*hourly, timeout_s=_WAIT_S)
        with phase("Scattered changes", CHANGE_COUNT):
            _change(node, shape)
            node.run(*hourly, timeout_s=_WAIT_S)
        with phase("A restart", restart_count=1):
            for server in servers:
                server.kill()
            start_together(servers, stack)
            node.run(*hourly, timeout_s=_WAIT_S)
        with phase("The full passes"):
            node.pause(JobName.SCRUB, is_paused=False)
            node.run(*_DAILY, timeout_s=_WAIT_S)
    return phases, names


def _storage(shape):
    return {"packed": {"segment_size_bytes": shape.segment_size_bytes}}


def _use_all_features(directory, shape, servers, receiver):
    """Changes the settings of the nodes, and returns the server of a second region."""
    *ports, other_port = free_ports(len(servers) + 1)
    places = [f"{servers[0].region}=127.0.0.1:{port}" for port in ports]
    geo = {"regions": [*places, f"eu-central-1=127.0.0.1:{other_port}"], "secret": SECRET}
    encryption = {"master_key": "01" * 32}
    for server, port in zip(servers, ports, strict=True):
        spare = server.directory / "spare"
        spare.mkdir()
        devices = [{"path": str(server.data_dir / "blobs")}, {"path": str(spare), "draining": True}]
        server.config["storage"] |= _storage(shape) | {"encryption": encryption, "devices": devices}
        server.config |= {
            "geo": geo | {"bind": f"127.0.0.1:{port}"},
            "events": {"sink": "webhook", "url": receiver.url, "secret": SECRET},
            "notifications": {"webhook": [{"name": "hook", "url": receiver.url}]},
            "audit": {"file": str(server.directory / "audit.jsonl"), "requests": "writes"},
            "backup": {"target": str(directory / "backups")},
        }
    return RucketProcess(
        directory / "region",
        {
            "server": {"region": "eu-central-1", "workers": 1},
            "storage": {"encryption": encryption},
            "geo": geo,
        },
    )


def _configure_buckets(node):
    s3, queue = node.s3, "arn:minio:sqs::hook:webhook"
    wait_until(lambda: node.metric("upgrade_unfinished") == 0, "the cluster has formed")
    rules = [
        {"Filter": {"Prefix": "temporary/"}, "Expiration": {"Days": 1}},
        {"Filter": {}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}},
    ]
    s3.put_bucket_lifecycle_configuration(
        Bucket=store.PLAIN,
        LifecycleConfiguration={"Rules": [rule | {"Status": "Enabled"} for rule in rules]},
    )
    s3.put_bucket_notification_configuration(
        Bucket=store.PLAIN,
        NotificationConfiguration={
            "QueueConfigurations": [{"QueueArn": queue, "Events": ["s3:ObjectRemoved:*"]}]
        },
    )
    s3.create_bucket(Bucket="copy")
    s3.put_bucket_versioning(Bucket="copy", VersioningConfiguration=_VERSIONING)
    rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": "arn:aws:s3:::copy"}}
    s3.put_bucket_replication(
        Bucket=store.VERSIONED, ReplicationConfiguration={"Role": "role", "Rules": [rule]}
    )


def _await_copies(shape, servers, region):
    object_count = shape.count * 6 // 10
    wait_until(
        lambda: (Node(region).metric("objects_total") or 0) >= object_count,
        "the other region has the objects",
        _WAIT_S,
        1.0,
    )
    await_redundancy(map(Node, servers), _WAIT_S)


def await_redundancy(nodes, timeout_s):
    """Waits until no node lacks a blob or is still counting."""
    gauges = "missing_blobs", "counting", "backlog_records"
    for node in nodes:
        wait_until(
            lambda node=node: all(node.metric(f"repair_{name}") == 0 for name in gauges),
            "the cluster has full redundancy",
            timeout_s,
            1.0,
        )


def _change(node, shape):
    half, collected = CHANGE_COUNT // 2, node.done_count(JobName.GARBAGE)
    node.send("DELETE", shape.compacted_paths(random.Random(0), half), 204)
    node.send("PUT", [f"/{store.VERSIONED}/new/{n}" for n in range(half)], body=bytes(10_000))
    wait_until(lambda: node.done_count(JobName.GARBAGE) >= collected + half, "all is collected")
