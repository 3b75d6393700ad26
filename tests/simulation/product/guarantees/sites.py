"""Offers simulated regions to the shared workload."""

from __future__ import annotations

import hashlib
import random
from typing import NamedTuple

from rucket.ports.transport import ConnectionLostError
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from rucket_platform.histories.regions.workload.sites import Credentials, Response
from tests.simulation.cluster.plan import Plan as ClusterPlan
from tests.simulation.configuration import merged
from tests.simulation.event_witness import EventWitness
from tests.simulation.http_exchange import HttpRequest, exchange
from tests.simulation.product import faults
from tests.simulation.product.world.deployment import REGION_NAMES
from tests.simulation.product.world.region import Region
from tests.simulation.product.world.servers import RegionServer, serve_both
from tests.simulation.product.world.ways import BULK_SIZE_BYTES, DISTANT_DELAY_S
from tests.simulation.s3_client import HOST
from tests.simulation.world import CREDENTIALS, DEVICES
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import SimulatedClock

SERVER, CLUSTER, DATABASE = "server", "cluster", "database"
_CLUSTER = ClusterPlan(3, fragments_from_bytes=32 * 1024, device_counts=(1,))
_SETTINGS = WorldSettings(
    make_app=serve_both, gateway_count=1, flush_interval_s=5.0, log_segment_size_bytes=64 * 1024
)
_CONFIG = {
    "geo": {"compare_interval_s": 6 * 60 * 60.0},
    "storage": {"devices": [{"path": DEVICES[0]}]},
}
_REQUEST_TIMEOUT_S = 60.0
_POLL_S = 0.1
_PROBE = HttpRequest("GET", b"/", b"", {"host": HOST}, b"")


class Layout(NamedTuple):
    """The regions of a seed.

    Attributes:
        modes, clock_offsets_ms: one entry for each region.
        bulk_s: how long a bulk object takes to reach another region.
    """

    modes: tuple[str, ...]
    clock_offsets_ms: tuple[int, ...]
    bulk_s: float

    @classmethod
    def of(cls, seed):
        """Every tenth seed has a cluster. Half of those keep their metadata in a database."""
        source = random.Random(f"layout/{seed}")
        modes = [SERVER] * source.choice((2, 2, 2, 3))
        if seed % 10 == 9:
            modes[source.randrange(len(modes))] = CLUSTER if seed % 20 == 9 else DATABASE
        error_ms = source.choice((0, 0, 20, 300))
        offsets_ms = tuple(source.randint(0, error_ms) for _ in modes)
        return cls(tuple(modes), offsets_ms, source.choice((1.0, 2.0, 4.0)))


class _NoWitness(EventWitness):
    """Saves the time that applying each command a second time would take."""

    def committed(self, entries):
        """Ignores the commands."""

    def log_was_opened(self, last_sequence_number):
        """Ignores a restart."""


class _Server(RegionServer):
    """A server with production timers, whose clock does not step when it boots."""

    _clock_step_ms_max = 0

    def _config_values(self):
        return merged(super()._config_values(), _CONFIG) | {"events": {}}

    def _adapted(self, job):
        return job


class _Region(Region):
    server_mixin = _Server

    def __init__(self, deployment, name, others, mode):
        plan = None if mode == SERVER else _CLUSTER
        super().__init__(deployment, name, others, _SETTINGS, plan, has_database=mode == DATABASE)
        if mode == SERVER:
            self.nodes[0].witness = _NoWitness()

    def is_ready(self):
        """Whether every node serves requests with the newest cluster version."""
        return all(
            node.running_gateways()
            and node.machine.index_file.open(self.deployment.observer).read(cluster_version)
            == NEWEST_CLUSTER_VERSION
            for node in self.nodes
        )


class SimulatedSites:
    """The `Sites` port of the workload."""

    root = Credentials(CREDENTIALS.access_key_id, CREDENTIALS.secret_access_key)
    delay_s = DISTANT_DELAY_S
    bulk_size_bytes = BULK_SIZE_BYTES

    def __init__(self, deployment, layout):
        self.regions = REGION_NAMES[: len(layout.modes)]
        self.clock_error_s = (max(layout.clock_offsets_ms) - min(layout.clock_offsets_ms)) / 1000
        self.now_s, self.sleep, self.gather = deployment.now_s, deployment.sleep, deployment.gather
        self._deployment, self._regions = deployment, deployment.regions
        self._clock = SimulatedClock(deployment.scheduler, "clients")
        for name, mode, offset_ms in zip(self.regions, *layout[:2], strict=True):
            others = tuple(each for each in self.regions if each != name)
            region = deployment.add(_Region(deployment, name, others, mode))
            faults.shift_clocks(region, offset_ms)
            region.start()

    async def wait_until_ready(self):
        """Waits for the first start of all regions."""
        while not all(it.is_ready() for it in self._regions.values()):
            await self.sleep(_POLL_S)
        for region in self._regions.values():
            for gateway in region.running_gateways():
                while (await exchange(gateway, _PROBE)).status == 503:
                    await self.sleep(_POLL_S)

    async def send(self, region, request, credentials):
        gateway = self._regions[region].pick_gateway()
        if gateway is None:
            return None
        path, _, query = request.target.encode().partition(b"?")
        headers = {"host": HOST, **request.headers}
        if request.method in ("PUT", "POST"):
            headers["content-length"] = str(len(request.body))
        if credentials is not None:
            if credentials.session_token:
                headers["x-amz-security-token"] = credentials.session_token
            headers |= sign_headers(
                SignedRequest(request.method, path, query, headers),
                SigningCredentials(*credentials[:2], region, request.service),
                self._clock.wall_ms(),
                hashlib.sha256(request.body).hexdigest(),
            )
        sent = HttpRequest(request.method, path, query, headers, request.body)
        try:
            response = await self._deployment.tasks.within(
                _REQUEST_TIMEOUT_S, exchange(gateway, sent)
            )
        except ConnectionLostError, TimeoutError:
            return None
        return Response(response.status, response.headers, response.body)

    async def cut(self, cuts, *, is_silent):
        self._deployment.ways.is_silent = is_silent
        faults.reconnect(self._deployment)
        faults.cut(self._deployment, [(it.source, it.target) for it in cuts])
        faults.cut(self._deployment, [(it.target, it.source) for it in cuts if it.is_total])

    async def slow_down(self, cuts, delay_s):
        for cut in cuts:
            links = (cut.source, cut.target), (cut.target, cut.source)
            faults.delay_messages(self._deployment, links, delay_s)

    async def heal(self):
        faults.heal(self._deployment)

    async def stop(self, region):
        faults.power_off(self._regions[region])

    async def start(self, region):
        faults.power_on(self._regions[region])

    async def set_secret(self, region, *, is_wrong):
        faults.set_secret(self._deployment, self._regions[region].nodes[0], is_wrong=is_wrong)

    async def shift_clock(self, region, shift_s):
        faults.shift_clocks(self._regions[region], round(1000 * shift_s))

    def node_count(self, region):
        return len(self._regions[region].nodes)
