"""Measurements with round costs, and the hardware and goals to apply them to."""

from dataclasses import replace

from loadtests.sizing.measurement import Costs, Cpu, DiskCost, Measurement, NodeCost
from loadtests.sizing.model import Goal, Hardware
from loadtests.workload import KIB, Workload

US = 1e-6
IDLE = Cpu(0.01, 0.0, 0.01)
HARDWARE = Hardware(4, 1, None, 1e6, 1e10, 1e10)
GOAL = Goal(rate=1000, volume_bytes=1e9, utilization=1, cached_share=0)


def workload(size_bytes, **mix):
    return Workload(sizes=(((size_bytes, size_bytes), 1),), mix=tuple(mix.items()))


def measurement(load=None, writer_us=200, gateways_us=200, **changes):
    """Three saturated nodes with half a core each."""
    leader = NodeCost(IDLE, Cpu(writer_us * US, gateways_us * US, 0))
    follower = NodeCost(IDLE, Cpu(writer_us * US / 2, gateways_us * US, 0))
    costs = Costs(
        node_count=3,
        cores=0.5,
        disk_count=1,
        leader=leader,
        follower=follower,
        disks=DiskCost(0, 0.3, 0, 30_000),
        network_bytes=10_000,
        memory_bytes=2e8,
        batch_size=20,
        shares_host=False,
    )
    rate = 0.48 / leader.request.total
    load = load or workload(KIB, put=1)
    return Measurement("test", "Rucket", "now", load, 64, rate, 50, replace(costs, **changes))
