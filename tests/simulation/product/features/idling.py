"""A course in which all servers repeatedly become idle, and a different event wakes them each time.

Every idle period outlasts the lease of a reader. A run fails if a server does not become idle, does
not wake up, or publishes a garbage collection watermark while it is dormant.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from rucket.jobs.regions import handshakes
from rucket.model import layout
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.data import reading
from rucket.service.data.open_readers import OpenReaders
from rucket.store.small_documents import read_small_file
from tests.simulation import world
from tests.simulation.consensus.cluster import replaced
from tests.simulation.product.features.final_state import until_converged
from tests.simulation.product.features.model import DAY_S, Rules
from tests.simulation.product.features.plan import PLAIN
from tests.simulator.activity import IDLE_AFTER_S, SLOW_POLL_S, SimulatedActivity
from tests.simulator.errors import SimulationError

_LEASE_S = 8.0
_STALL_S = IDLE_AFTER_S + 1
_REACTION_S = 2.0
_STREAMED_SIZE_BYTES = 20_000
_PIECE_SIZE_BYTES = 8192


class IdlenessError(SimulationError):
    """A server behaves wrongly during or after an idle period."""


async def idle_and_wake(deployment, workload, *, is_machine=False):
    """Runs the course. With `is_machine`, the nodes of the cluster are those of one machine."""
    with (
        # A region commits each change of the measured clock skew, and simulated clocks jitter.
        replaced(handshakes, "_CLOCK_SKEW_NOISE_MS", 10_000),
        # A held history job keeps a region active if it runs every few seconds instead of hourly.
        replaced(world, "_PAUSES_S_MAX", world._PAUSES_S_MAX | {JobName.HISTORY: 30.0}),
        replaced(reading, "PIECE_SIZE_BYTES", _PIECE_SIZE_BYTES),
        replaced(reading, "LAST_PIECE_SIZE_BYTES_MAX", _PIECE_SIZE_BYTES),
    ):
        regions = list(deployment.regions.values())
        for region in regions:
            await _allow_idleness(deployment, region, is_machine=is_machine)
        events = [_stalled_upload, _expiration, _crash]
        deployment.random.shuffle(events)
        for event in (_stalled_read, *events):
            deployment.log(f"the next wake-up is {event.__name__}")
            await event(deployment, workload, deployment.random.choice(regions))


async def _allow_idleness(deployment, region, *, is_machine):
    shared = SimulatedActivity(deployment.scheduler)
    may_be_dormant = not region.others and (is_machine or not region.cluster)
    for node in region.nodes:
        if is_machine:
            node.machine.activity = shared
        node.machine.activity.start(IDLE_AFTER_S, may_be_dormant=may_be_dormant)
        node.settings = replace(node.settings, make_readers=partial(OpenReaders, _LEASE_S))
    geo = {"geo": {"compare_interval_s": 3600.0}} if region.others else {}
    await region.reconfigure({"storage": {"garbage": {"reader_lease_s": _LEASE_S}}, **geo})


def _nodes(deployment):
    return [node for region in deployment.regions.values() for node in region.nodes]


def _wakeup_counts(nodes):
    return [node.machine.activity.wakeup_count for node in nodes]


def _watermarks(node):
    directory = node.directory(node.clients)
    with node.scheduler.blocking_allowed():
        names = directory.disk.list_directory(directory.watermarks, layout.WATERMARKS)
        return [read_small_file(directory.disk, f"{directory.watermarks}/{it}") for it in names]


async def _stay_idle(deployment):
    """Waits for a long idle period. Returns a function that checks that all servers wake up."""
    nodes = _nodes(deployment)

    async def has_stayed_idle():
        if not all(node.machine.activity.is_idle() for node in nodes):
            return False
        counts = _wakeup_counts(nodes)
        dormant = [node for node in nodes if node.machine.activity.is_dormant()]
        await deployment.sleep(1)  # A publication may be in progress.
        published = [*map(_watermarks, dormant)]
        await deployment.sleep(_LEASE_S + deployment.random.random() * _REACTION_S)
        if counts != _wakeup_counts(nodes):
            return False
        if published != [*map(_watermarks, dormant)]:
            raise IdlenessError("a dormant server has published a watermark")
        return True

    await deployment.until(has_stayed_idle, "an idle period of all servers")
    before = _wakeup_counts(nodes)

    def have_woken():
        return all(new > old for new, old in zip(_wakeup_counts(nodes), before, strict=True))

    return partial(deployment.until, have_woken, "the wake-up of all servers", _REACTION_S)


async def _start_stalled(deployment, region, request, *, is_upload):
    """Starts a request whose client stalls in the body for longer than the idle time."""
    gateway, has_stalled = region.pick_gateway(), deployment.tasks.promise()

    async def stall(call, *arguments):
        result = await call(*arguments)
        if not has_stalled.done() and not (is_upload and result["more_body"]):
            has_stalled.set_result(None)
            await deployment.sleep(_STALL_S)
        return result

    def serve(scope, receive, send):
        if is_upload:
            return gateway.app(scope, partial(stall, receive), send)
        return gateway.app(scope, receive, partial(stall, send))

    with replaced(region, "pick_gateway", lambda: replace(gateway, app=serve)):
        task = deployment.tasks.spawn(request, "stalled client")
        await has_stalled
    return task


async def _put(deployment, workload, region, path, size_bytes):
    await deployment.until(partial(workload.put, region, path, size_bytes), f"a write of {path}")
    await until_converged(deployment)


async def _stalled_read(deployment, workload, region):
    def has_garbage():
        return bool(region.contents.snapshot.scan(Table.GARBAGE, b"", None, 1))

    path = f"/{PLAIN}/read"
    await _put(deployment, workload, region, path, _STREAMED_SIZE_BYTES)
    until_awake = await _stay_idle(deployment)
    read = await _start_stalled(deployment, region, region.send("GET", path), is_upload=False)
    await workload.delete(region, path)
    await deployment.sleep(_STALL_S - 1)
    if not has_garbage():
        raise IdlenessError("a blob was removed during the read that woke the server")
    await read
    await until_awake()
    await deployment.until(lambda: not has_garbage(), "garbage collection", 3 * SLOW_POLL_S)


async def _stalled_upload(deployment, workload, region):
    """The final checks of the run read the object in every region."""
    path = f"/{PLAIN}/upload"
    until_awake = await _stay_idle(deployment)
    upload = await _start_stalled(deployment, region, workload.put(region, path), is_upload=True)
    if not await upload:
        raise IdlenessError("the upload that woke the server has failed")
    await until_awake()


async def _expiration(deployment, workload, region):
    bucket, days = "expiring", 40
    await region.require("PUT", f"/{bucket}")
    await workload.set_rules(region, bucket, Rules(expiration_days=days))
    await _put(deployment, workload, region, f"/{bucket}/key", 5000)
    due_s = deployment.now_s() + (days + 1) * DAY_S
    until_awake = await _stay_idle(deployment)
    await deployment.until(
        lambda: all(each.path != f"/{bucket}/key" for each in region.contents.versions),
        "the expiration on an idle server",
        due_s + _REACTION_S - deployment.now_s(),
    )
    await until_awake()


async def _crash(deployment, _workload, region):
    """The other nodes of a cluster, or else the other regions, must notice a dead server."""
    await _stay_idle(deployment)
    victim = deployment.random.choice(region.nodes)
    others = [it for it in (region.nodes if region.cluster else _nodes(deployment)) if it != victim]
    before = _wakeup_counts(others)
    victim.halt()
    await deployment.until(
        lambda: not others or _wakeup_counts(others) != before,
        "a reaction to the dead server",
        2 * SLOW_POLL_S,
    )
    victim.resume()
    await deployment.until(victim.running_gateways, "the restart")
