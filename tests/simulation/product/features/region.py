"""One region, as clients and the operator see it."""

from __future__ import annotations

import base64
import hashlib
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

from rucket.jobs.delivery.event_delivery import STREAM as EVENTS
from rucket.model.errors import MessageRejectedError
from rucket.ports.jobs import JobName
from rucket.ports.transport import ConnectionLostError
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.regions.serving import CLOSURE
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position
from tests.simulation.cluster.plan import Plan as ClusterPlan
from tests.simulation.outside import Outside
from tests.simulation.product.features.contents import Contents
from tests.simulation.product.features.disks import COLD_DEVICE, stored_blobs
from tests.simulation.product.features.model import DAY_S
from tests.simulation.product.features.plan import LOCK_BUCKETS, PLAIN, Feature
from tests.simulation.product.features.servers import ObservedServer, SingleServer
from tests.simulation.product.features.serving import watch_gate
from tests.simulation.product.world import region
from tests.simulation.product.world.servers import serve_both
from tests.simulation.s3_client import S3Client, UnexpectedAnswerError
from tests.simulation.world import CREDENTIALS, DEVICES
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import SimulatedClock

SPARE_DEVICE = DEVICES[1]
_REFUSALS = (
    b"NoSuch",
    b"QuotaExceeded",
    b"BucketNotEmpty",
    b"Conflict",
    b"AlreadyOwned",
    b"DeleteMarker",
    b"no undecided versions",
)
_LOCK_REFUSALS = (b"AccessDenied", b"InvalidRequest", b"InvalidArgument", b"InvalidBucketState")
_REQUEST_TIMEOUT_S = 6.0
_NEVER_HANG_UP = SimpleNamespace(random=lambda: 1.0)
_COLD_DEVICE = {"path": COLD_DEVICE, "storage_classes": ["GLACIER_IR"]}
"""A transition moves data only if its storage class has a separate device."""


def key_settings(keys):
    """Returns ``storage.encryption`` for a list of master keys that starts with the newest."""
    newest, *previous = (key.hex() for key in keys)
    return {"enabled": True, "master_key": newest, "previous_keys": previous}


def _world_settings(plan, keys):
    config = {
        "storage": {
            "devices": [*({"path": path} for path in DEVICES.values()), _COLD_DEVICE],
            "wal": {"checkpoint_log_bytes": 128 * 1024},
            "lifecycle": {"day_s": DAY_S, "interval_s": DAY_S / 2},
            "scrub": {"enabled": Feature.SCRUBBING in plan.features},
            "encryption": key_settings(keys) if Feature.ENCRYPTION in plan.features else {},
        },
        "events": {"poll_interval_ms": 500},
    }
    if Feature.NOTIFICATIONS in plan.features:
        hook = {"name": "hook", "url": "https://hook.test"}
        config["notifications"] = {"webhook": [hook], "poll_interval_ms": 500}
    return WorldSettings(
        make_app=serve_both,
        gateway_count=1,
        log_segment_size_bytes=32 * 1024,
        flush_interval_s=1.0,
        garbage_interval_s=0.5,
        inline_size_bytes_max=300,
        packed_size_bytes_max=plan.packed_size_bytes_max,
        processes_may_fail=True,
        compresses=plan.compresses,
        config=config,
    )


class Region(region.Region):
    """A single server or a cluster, from its first start until its disks are destroyed.

    Attributes:
        is_replacement: whether an earlier region had this name, and has lost its disks.
        keys: every master key that the region has had, starting with the newest.
        client_count: the number of clients that are using the region right now.
        is_closed: whether the operator has directed clients to other regions.
        is_overridden: whether the operator has run `geo serve`, which declares silent peers away.
        procedures: the tasks that end when the region is destroyed.
        lost_blobs: the IDs of the blobs that faults have destroyed.
        known_losses: the lost blobs that Rucket has been told about or has reported.
    """

    server_mixin = ObservedServer

    def __init__(self, deployment, name, others, node_count, *, model=None, keys=()):
        scheduler = deployment.scheduler
        self._prefix = f"{name}{len(scheduler.processes)}-"
        self.contents = Contents(name, deployment.observer, (model or deployment.model).changed)
        self.keys = list(keys) or [deployment.random.randbytes(32)]
        self.outside = Outside(scheduler, f"{self.prefix}outside")
        self.outside.failure_rate = 0.2
        self.outside.bad_keys[f"{PLAIN}/key-0"] = MessageRejectedError
        self.is_replacement = name in deployment.regions
        self.client_count = 0
        self.is_closed = self.is_overridden = self.is_destroyed = self._is_locked = False
        self.procedures = []
        self.lost_blobs, self.known_losses = set(), set()
        self._clock = SimulatedClock(scheduler, "clients")
        settings, plan = _world_settings(deployment.plan, self.keys), None
        has_database = Feature.DATABASE in deployment.plan.features
        if node_count > 1:
            # With a database, a cluster keeps only the log that streams need.
            plan = ClusterPlan(
                node_count, fragments_from_bytes=3000, has_short_journals=has_database
            )
        super().__init__(deployment, name, others, settings, plan, has_database=has_database)
        self.balancer = deployment.random
        if self.database:
            self.contents.watch(self.database.data.file)

    @property
    def prefix(self):
        """Differs from the prefix of any earlier region with this name."""
        return self._prefix

    def _server_class(self):
        return SingleServer

    def _client(self, credentials):
        return S3Client(
            replace(credentials, region=self.name),
            self.deployment.tasks,
            self._clock,
            self.pick_gateway,
            random=_NEVER_HANG_UP,
            may_fail=lambda: True,
        )

    def start(self, *, has_data=False):
        """Starts the servers, by default with empty disks."""
        for node in self.nodes:
            node.on_job_step.append(self._note_job)
        super().start(has_data=has_data)
        self.procedures.append(
            self.deployment.tasks.spawn(watch_gate(self.deployment, self), "gate")
        )

    def _note_job(self, job, result):
        note = self.deployment.activity.note
        if self.database:
            note(Feature.DATABASE)
        if job.name is JobName.SCRUB and self.contents.versions:
            note(Feature.SCRUBBING)
        elif job.name is JobName.NOTIFICATIONS and result.done_count:
            note(Feature.NOTIFICATIONS)

    def destroy(self):
        """Stops the servers for good."""
        self.is_destroyed = True
        for task in self.procedures:
            task.cancel()
        for node in self.nodes:
            node.is_retired = True
            node.kill_all()

    async def reconfigure(self, changes):
        """Edits the settings of each node and restarts it, one node at a time."""
        for node in self.nodes:
            node.configure(changes)
            node.kill_all()
            if self.cluster:
                await self.deployment.sleep(0.3 + self.deployment.random.random())

    @asynccontextmanager
    async def exclusively(self):
        """Keeps other procedures from stopping a node between a safety check and its use."""
        await self.deployment.until(lambda: not self._is_locked, f"a procedure in {self.name}")
        self._is_locked = True
        try:
            yield
        finally:
            self._is_locked = False

    @property
    def index_file(self):
        """The rows of a single server or of a database."""
        return self.database.data.file if self.database else self.nodes[0].machine.index_file

    @property
    def shows_unreplicated_commit(self):
        """Whether the database shows a commit that its standby lacks, and that `contents` omits."""
        return self.database is not None and self.database.visible is not self.database.data

    @property
    def restored_node_count(self):
        """The size of the store into which the region's backups are restored."""
        return 3 if self.database else 1

    @property
    def has_started(self):
        """Whether the first start has raised the cluster version and begun the event stream."""
        rows = self.contents.snapshot
        is_current = rows and cluster_version(rows) == NEWEST_CLUSTER_VERSION
        return is_current and stream_position(rows, EVENTS) is not None

    @property
    def closure(self):
        """Why the region must catch up, or None."""
        rows = self.contents.snapshot
        return CLOSURE.read(rows) if rows and self.others else None

    @property
    def has_caught_up(self):
        """Whether the region has joined its peers, if it has any, and is not closed."""
        rows = self.contents.snapshot
        return not self.others or bool(rows and joined_region_name(rows) and not self.closure)

    @property
    def accepts_clients(self):
        """Whether a load balancer would send requests here."""
        is_open = self.has_started and self.has_caught_up and not self.is_closed
        return is_open and bool(self.running_gateways())

    def unreadable_versions(self, lost_blobs, *, is_hidden=False):
        """Returns the listed or hidden versions that need a lost blob that is still missing."""
        missing = lost_blobs and lost_blobs - stored_blobs(self.nodes[0]).keys()
        if not missing:
            return set()
        blob_ids = self.contents.hidden_blob_ids() if is_hidden else self.contents.blob_ids()
        return {it for it, needed in blob_ids.items() if needed & missing}

    async def send(self, method, target, body=b"", headers=None, credentials=CREDENTIALS):
        """Sends a request once. Returns None if the outcome is unknown."""
        if not self.running_gateways():
            return None
        path, _, query = target.partition("?")
        if isinstance(body, str):
            body = body.encode()
            digest = hashlib.md5(body, usedforsecurity=False).digest()
            headers = {**(headers or {}), "content-md5": base64.b64encode(digest).decode()}
        log = self.deployment.log
        log(f"{self.name}: {method} {target} {headers or ''}")
        try:
            request, response = await self.deployment.tasks.within(
                _REQUEST_TIMEOUT_S,
                self._client(credentials).send(method, path, query, headers, body),
            )
        except ConnectionLostError, TimeoutError:
            return None
        is_document = response.status >= 400 or path.startswith("/_")
        log(f"{self.name}: {method} {target}: {response.status} {response.body * is_document}")
        if response.status in (500, 503):
            return None
        refusals = _REFUSALS + _LOCK_REFUSALS * (path.split("/")[1] in LOCK_BUCKETS)
        is_expected = (
            any(code in response.body for code in refusals)
            or self.is_destroyed  # The peers of a removed region reject what it forwards.
            or (response.status == 403 and credentials is not CREDENTIALS)
            or (response.status == 404 and method == "HEAD")
            # Another client has replaced the source. The model checks that nothing was moved.
            or ("?x-rucket-move=" in target and b"has changed since you read" in response.body)
        )
        if response.status >= 400 and not is_expected:
            raise UnexpectedAnswerError(request, response)
        return response

    async def require(self, method, target, body=b"", headers=None):
        """Repeats a request until it succeeds, and returns the response."""

        async def send():
            response = await self.send(method, target, body, headers)
            is_done = response and (response.status < 300 or b"AlreadyOwned" in response.body)
            return response if is_done else None

        return await self.deployment.until(send, f"{method} {target} in {self.name}")

    async def admin(self, target):
        """Returns a document of the admin API, or an empty dictionary if the request fails."""
        response = await self.send("GET", target)
        return json.loads(response.body) if response and response.status == 200 else {}
