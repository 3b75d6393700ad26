"""The catalogue of faults. A workload chooses their victims, times and strengths.

Two faults also need the model's knowledge of the stored blobs. `features/damage.py` has them.
"""

from __future__ import annotations

from contextlib import contextmanager

from tests.simulation.nemesis import Nemesis
from tests.simulator.breakable_disk import Fault

_NEXT_COMMIT_WAIT_S = 1.0


# --- Links. Each link is a pair of a source and a target.


def links_of(region):
    """Returns the links from and to a region."""
    return [it for other in region.others for it in ((region.name, other), (other, region.name))]


def cut(deployment, links):
    """Lets nothing arrive over some links."""
    for ways in (deployment.ways, deployment.gateway_ways):
        ways.cut |= set(links)


def reconnect(deployment, links=None):
    """Ends the cut of some links, or by default of all links."""
    for ways in (deployment.ways, deployment.gateway_ways):
        ways.cut -= set(ways.cut if links is None else links)


def lose_messages(deployment, rate):
    """Loses a share of the requests and responses on all links."""
    deployment.ways.loss_rate = rate


def delay_messages(deployment, links, delay_s):
    """Delays every message on some links."""
    deployment.ways.delays_s.update(dict.fromkeys(links, delay_s))


def limit_bandwidth(deployment, region, bytes_per_s):
    """Limits the bandwidth from a region to each peer. None removes the limit."""
    deployment.ways.uplink_bytes_per_s[region.name] = bytes_per_s


def set_secret(deployment, node, *, is_wrong):
    """Gives a node another ``geo.secret``, or the right secret again."""
    strangers = deployment.ways.strangers
    (strangers.add if is_wrong else strangers.discard)(node)


def heal(deployment):
    """Ends all cuts, losses and delays."""
    reconnect(deployment)
    lose_messages(deployment, 0.0)
    deployment.ways.delays_s.clear()


# --- Servers


def power_off(region):
    """Cuts the power of all servers of a region."""
    for node in region.nodes:
        node.is_halted = True
        node.cut_power()


def power_on(region):
    """Starts the servers of a region again."""
    for node in region.nodes:
        node.resume()


def shift_clocks(region, shift_ms):
    """Sets the wall clocks of a region forward or back."""
    for node in region.nodes:
        node.machine.clock.leap(shift_ms)


def start_crashes(deployment, node, pause_s_max):
    """Keeps killing processes and cutting the power. Returns the `Nemesis` and its task."""
    nemesis = Nemesis(node, pause_s_max, disk_fails=False)
    return nemesis, deployment.tasks.spawn(nemesis.run(), "nemesis")


def unmount(node, path):
    """Restarts a server without one of its devices."""
    node.kill_all()
    node.device_faults[path] = Fault.GONE


def mount(node, path):
    """Restarts a server with a device that was missing."""
    node.kill_all()
    node.device_faults.pop(path, None)


def limit_cpu(process, period_count=30):
    """Lets a process run for only a quarter of every 100 ms, as a container's quota does."""
    for number in range(period_count):
        process.scheduler.call_later(0.1 * number, process.pause)
        process.scheduler.call_later(0.1 * number + 0.075, process.resume)


# --- Nodes that hold fragments

HOLDER_FAULTS = {
    "dies": lambda node: node.process.kill(),
    "freezes": lambda node: node.process.pause(),
    "is partitioned": lambda node: vars(node).update(is_partitioned=True),
    "has a hung disk": lambda node: (node.hung_devices.add(0), vars(node).update(cached_share=0)),
    "has a flaky link": lambda node: vars(node).update(fault_rate=0.2),
    "loses its fragments": lambda node: node.blobs.clear(),
    "has bit rot": lambda node: vars(node).update(damaged_offset=node.random.randrange(4000)),
}


# --- Databases. Each function returns when its fault has ended, and loses no acknowledged commit.


@contextmanager
def _refusing(server, refusal):
    server.refusals.append(refusal)
    try:
        yield
    finally:
        server.refusals.remove(refusal)


async def cut_off_database(deployment, region):
    """Cuts off all nodes, the writer or any node. Afterwards, connections may be unreliable."""
    server, source = region.database, deployment.random
    names = sorted(region.cluster.nodes)
    victims = source.choice((names, names, [server.data.head.writer], [source.choice(names)]))
    deployment.log(f"the database of {region.name} is unreachable from {victims}")
    with _refusing(server, lambda node, _: node in victims):
        await deployment.sleep(source.uniform(1.0, 8.0))
    server.failure_rate = source.choice((0.0, 0.2))
    try:
        await deployment.sleep(source.uniform(1.0, 3.0))
    finally:
        server.failure_rate = 0.0


async def restart_database(deployment, region):
    """Crashes the server during a commit, which may or may not be durable, and starts it again."""
    server, source = region.database, deployment.random
    server.next_append = source.choice(("unanswered", "unanswered", "lost"))
    with _refusing(server, lambda *_: not server.next_append):
        await deployment.holds_within(lambda: not server.next_append, _NEXT_COMMIT_WAIT_S)
        server.next_append = ""
        deployment.log(f"the database of {region.name} has crashed")
        await deployment.sleep(source.uniform(0.1, 2.0))


async def lose_standby(deployment, region):
    """Shows a commit that the standby lacks, as a restarted primary does, and may then drop it."""
    server, source = region.database, deployment.random
    server.next_append = "unreplicated"
    try:
        await deployment.holds_within(lambda: not server.next_append, _NEXT_COMMIT_WAIT_S)
        await deployment.sleep(source.uniform(0.5, 4.0))
    finally:
        server.next_append, is_kept = "", source.random() < 0.25
        deployment.log(f"the database of {region.name} {'keeps' if is_kept else 'drops'} a commit")
        server.settle(is_kept=is_kept)


async def fail_over(deployment, region):
    """Promotes the standby, which first serves only reads, and nodes find it one by one."""
    server, source = region.database, deployment.random
    await source.choice((restart_database, lose_standby))(deployment, region)
    now_s = deployment.now_s
    promoted_s = now_s() + source.uniform(0.5, 4.0)
    found_s = {name: now_s() + source.uniform(0.0, 3.0) for name in sorted(region.cluster.nodes)}

    def is_refused(node, is_write):
        return now_s() < max(found_s[node], promoted_s if is_write else 0.0)

    with _refusing(server, is_refused):
        await deployment.sleep(max(promoted_s, *found_s.values()) - now_s())
