"""Chooses the strength and duration of faults. Each function returns when its fault has ended."""

from __future__ import annotations

from tests.simulation.product import faults
from tests.simulation.product.features.plan import Feature
from tests.simulation.product.features.region import SPARE_DEVICE

_DAY_MS = 24 * 60 * 60 * 1000


async def _last_a_while(deployment):
    await deployment.sleep(deployment.random.uniform(1.0, 6.0))


async def partition(deployment, region):
    """Cuts some or all of the links from and to a region. Other links may lose messages."""
    cut = {link for link in faults.links_of(region) if deployment.random.random() < 0.7}
    deployment.log(f"cut links: {sorted(cut)}")
    faults.cut(deployment, cut)
    faults.lose_messages(deployment, deployment.random.choice((0.0, 0.1)))
    try:
        await _last_a_while(deployment)
    finally:
        faults.reconnect(deployment, cut)
        faults.lose_messages(deployment, 0.0)


async def power_off(deployment, region):
    """Cuts the power of all servers of a region."""
    faults.power_off(region)
    await _last_a_while(deployment)
    faults.power_on(region)


async def unmount_device(deployment, region):
    """Restarts a server without one of its devices, and later with the device."""
    node = deployment.random.choice(region.nodes)
    # A node with new disks refuses to start without a device that it has never initialized.
    is_initialized = any(it.startswith(SPARE_DEVICE) for it in node.machine.device.names.all())
    if SPARE_DEVICE in node.device_faults or not is_initialized:
        return
    faults.unmount(node, SPARE_DEVICE)
    await _last_a_while(deployment)
    if SPARE_DEVICE not in node.lost_devices:
        faults.mount(node, SPARE_DEVICE)
        region.contents.forget_garbage()


async def slow_down_link(deployment, region):
    """Limits the bandwidth from a region to its peers, and sometimes leaves a mild limit."""
    faults.limit_bandwidth(deployment, region, deployment.random.choice((3000, 15_000)))
    try:
        await _last_a_while(deployment)
    finally:
        faults.limit_bandwidth(deployment, region, deployment.random.choice((None, 40_000)))


async def shift_clock(deployment, region):
    """Sets the clocks of a region forward or back by some seconds, and later corrects them."""
    offset_ms = deployment.random.choice((-3000, 1500, 3000))
    deployment.model.skew_s += abs(offset_ms) / 1000
    faults.shift_clocks(region, offset_ms)
    await _last_a_while(deployment)
    faults.shift_clocks(region, -offset_ms)


async def boot_in_the_future(deployment, region):
    """Restarts a single server with a clock that is a day ahead, and later corrects the clock."""
    (server,) = region.nodes
    # The server continues from the time that it stored when it started.
    deployment.model.skew_s += deployment.now_s()
    server.kill_all()
    faults.shift_clocks(region, _DAY_MS)
    await _last_a_while(deployment)
    server.kill_all()
    faults.shift_clocks(region, -_DAY_MS)


async def crash_repeatedly(deployment, region):
    """Kills processes and cuts the power, also in the middle of disk operations."""
    pause_s_max = 2.0 * len(region.nodes)
    crashes = [faults.start_crashes(deployment, node, pause_s_max) for node in region.nodes]
    region.procedures += [task for _, task in crashes]
    await _last_a_while(deployment)
    for node, (nemesis, _) in zip(region.nodes, crashes, strict=True):
        nemesis.is_stopped = True
        node.machine.forget_crash()


OF_DATABASES = {
    Feature.DATABASE_OUTAGE: faults.cut_off_database,
    Feature.DATABASE_RESTART: faults.restart_database,
    Feature.DATABASE_FAILOVER: faults.fail_over,
}


async def disturb_database(deployment, region):
    """Causes one of the plan's database faults within the next moment, if the plan has any."""
    if features := [each for each in OF_DATABASES if each in deployment.plan.features]:
        feature = deployment.random.choice(features)
        await deployment.sleep(deployment.random.uniform(0.0, 0.2))
        with deployment.activity.during(feature):
            await OF_DATABASES[feature](deployment, region)
