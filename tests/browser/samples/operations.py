"""A day of plausible traffic, written directly into the server's history."""

import math
import random

from rucket.disk.os_disk import OsDisk
from rucket.ports.monitoring import Traffic, Usage
from rucket.runtime.system import SystemClock
from rucket.store.time_series.sample_files import SampleFiles
from tests.support.server import RucketProcess

PAGES = [
    "/operations",
    "/operations/nodes",
    "/operations/problems",
    "/operations/conflicts",
    "/share-links",
    "/operations/metrics",
    "/operations/jobs",
]

_LATENCY_SHARES = (0.02, 0.1, 0.3, 0.3, 0.16, 0.08, 0.035, 0.005, *[0] * 10)


def seed(server: RucketProcess) -> None:
    disk, generator = OsDisk(), random.Random(1)
    files = SampleFiles(disk, str(server.data_dir / "state" / "history"))
    capacity = disk.capacity_bytes(str(server.data_dir))
    used = capacity - disk.free_bytes(str(server.data_dir))
    now_s = SystemClock().wall_ms() // 1000
    for ages in (range(86400, 3600, -300), range(3600, 0, -10)):
        for age_s in ages:
            wave = math.sin(age_s / 900) / 20 + math.sin(age_s / 13000) / 2
            count = round(-ages.step * 180 * (1 + wave + generator.uniform(-0.03, 0.03)))
            shares = [share * generator.uniform(0.95, 1.05) for share in _LATENCY_SHARES]
            latencies = tuple(round(count * share) for share in shares)
            traffic = Traffic(count, count // 40, 0, count * 90_000, count * 310_000, latencies)
            usage = Usage(round(used * (1 - age_s / 900_000)), capacity)
            files.add(now_s - age_s, -ages.step * 1000, traffic, usage)
