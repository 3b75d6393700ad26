"""Flood a server that has one CPU, and measure its throughput and a second user's latency.

The clients run on the other CPUs. The comparison with MinIO needs --minio and --mc.
"""

import argparse
import math
import os
import secrets
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from multiprocessing import get_context
from pathlib import Path

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.overload.open_loop import Load, Outcome, run
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.deployment import READY_TIMEOUT_S, Deployment
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import Rucket, Settings
from rucket_platform.clients.admin import AccessKeyPair
from rucket_platform.reports.content import Cell, Verdict

OVERLOAD_FACTOR = 10
SECOND_USER_SHARE = 0.05
PEAK_CLIENT_COUNT = 16
THROUGHPUT_RATIO_MIN = 0.8
P99_S_MAX = 2.0
SLOWDOWN_MAX = 5.0
SECOND_USER = "second"


@dataclass(frozen=True, slots=True)
class Measurement:
    """The results for one store.

    Attributes:
        flood: The first user at ten times the peak rate, alone.
        usual, disturbed: The second user without and with a flood from the first user.
    """

    peak_per_s: float
    flood: Outcome
    usual: Outcome
    disturbed: Outcome

    @property
    def slowdown(self) -> float:
        """The second user's p99 during the flood, relative to the usual p99."""
        return percentile(self.disturbed.served_s, 0.99) / percentile(self.usual.served_s, 0.99)

    @property
    def meets_targets(self) -> bool:
        """Whether both the flood and the second user got the required service."""
        return (
            self.flood.served_per_s >= THROUGHPUT_RATIO_MIN * self.peak_per_s
            and percentile(self.flood.served_s, 0.99) < P99_S_MAX
            and not self.disturbed.error_count
            and self.slowdown <= SLOWDOWN_MAX
        )


def percentile(values: Sequence[float], share: float) -> float:
    """Return a percentile by the nearest rank, or infinity if there are no values."""
    return sorted(values)[math.ceil(share * len(values)) - 1] if values else math.inf


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.overload", __doc__, ["minio", "mc", "baseline"])
    parser.add_count("--seconds", 15, "duration of each measurement")
    parser.add_count("--kib", 1024, "object size in KiB")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    if bool(options.minio) != bool(options.mc):
        raise EndpointError("the comparison with MinIO needs both --minio and --mc")
    *client_cpus, server_cpu = sorted(os.sched_getaffinity(0))
    if not client_cpus:
        raise EndpointError("the benchmark needs two CPUs, one for the server and one for clients")
    prefix = ("taskset", "--cpu-list", str(server_cpu))
    programs = {"Rucket": None, **({"Baseline": options.baseline} if options.baseline else {})}
    settings: Settings = {"server": {"workers": 1}, "logging": {"log_requests": False}}
    found = {}
    with ProcessPoolExecutor(
        2, get_context("spawn"), os.sched_setaffinity, (0, client_cpus)
    ) as pool:
        for name, program in programs.items():
            with Rucket(
                folder, name=name, program=program, settings=settings, prefixes=[prefix]
            ) as rucket:
                found[name] = _measure_store(options, pool, rucket, _rucket_user(rucket))
        if options.minio:
            with Minio(folder, program=options.minio, prefix=prefix) as minio:
                found["MinIO"] = _measure_store(
                    options, pool, minio, _minio_user(minio, options.mc)
                )
    return result_of(found)


def _measure_store(
    options: argparse.Namespace, pool: ProcessPoolExecutor, store: Deployment, second: Endpoint
) -> Measurement:
    second_store = Store(second)
    second_store.open()
    first = Load(store.endpoint, store.store.bucket, options.kib * 1024, options.seconds)
    log(f"{second.name}: measuring the peak")
    saturating = replace(first, client_count=PEAK_CLIENT_COUNT, seconds=options.seconds / 3)
    peak_per_s = pool.submit(run, saturating).result().served_per_s
    if not peak_per_s:
        raise EndpointError(f"{second.name} accepted no PUT. {store.servers[0].log_tail()}")
    flood = replace(first, rate_per_s=OVERLOAD_FACTOR * peak_per_s)
    light_per_s = max(SECOND_USER_SHARE * peak_per_s, 1.0)
    light = replace(first, endpoint=second, bucket=second_store.bucket, rate_per_s=light_per_s)
    usual = pool.submit(run, light).result()
    log(f"{second.name}: flooding with {flood.rate_per_s:.0f} PUTs per second")
    flooded = pool.submit(run, flood).result()
    # A store that has not caught up would be measured under a larger flood.
    store.wait_until(lambda: store.is_ready(0), "recover from the flood")
    _, disturbed = pool.map(run, (flood, light))
    return Measurement(peak_per_s, flooded, usual, disturbed)


def _rucket_user(rucket: Rucket) -> Endpoint:
    key = AccessKeyPair(SECOND_USER, secrets.token_hex(16))
    rucket.admin().create_user(SECOND_USER, display_name=None, email=None)
    rucket.admin().create_access_key(SECOND_USER, key)
    return replace(rucket.endpoint, access_key=SECOND_USER, secret_key=key.secret_access_key)


def _minio_user(minio: Minio, mc: Path) -> Endpoint:
    root, secret_key = minio.endpoint, secrets.token_hex(16)
    environment = {
        "HOME": str(minio.servers[0].home),
        "MC_HOST_bench": f"http://{root.access_key}:{root.secret_key}@{root.authority}",
    }
    for words in (
        ("user", "add", "bench", SECOND_USER, secret_key),
        ("policy", "attach", "bench", "readwrite", "--user", SECOND_USER),
    ):
        result = subprocess.run(
            [mc.absolute(), "--quiet", "admin", *words],
            capture_output=True,
            text=True,
            env=environment,
            timeout=READY_TIMEOUT_S,
            check=False,
        )
        if result.returncode:
            raise EndpointError(f"cannot create MinIO's second user: {result.stderr.strip()}")
    return replace(root, access_key=SECOND_USER, secret_key=secret_key)


def result_of(found: dict[str, Measurement]) -> Result:
    """Build the tables, and judge Rucket's measurement."""
    floods: list[dict[str, Cell]] = [
        {
            "Store": name,
            "Peak PUT/s": each.peak_per_s,
            "Successful ÷ peak": each.flood.served_per_s / each.peak_per_s,
            "p99 of successes, ms": _milliseconds(each.flood.served_s, 0.99),
            "Refused": len(each.flood.refused_s),
            "Median refusal, ms": _milliseconds(each.flood.refused_s, 0.5),
            "Timeouts and other errors": each.flood.failures.total(),
        }
        for name, each in found.items()
    ]
    second_users: list[dict[str, Cell]] = [
        {
            "Store": name,
            "Usual p99, ms": _milliseconds(each.usual.served_s, 0.99),
            "Median in the flood, ms": _milliseconds(each.disturbed.served_s, 0.5),
            "p99 in the flood, ms": _milliseconds(each.disturbed.served_s, 0.99),
            "p99 ÷ usual": each.slowdown if math.isfinite(each.slowdown) else None,
            "Successes": len(each.disturbed.served_s),
            "Errors": each.disturbed.error_count,
        }
        for name, each in found.items()
    ]
    verdict = Verdict(
        found["Rucket"].meets_targets,
        f"At {OVERLOAD_FACTOR} times its capacity, the server must keep {THROUGHPUT_RATIO_MIN:.0%} "
        f"of its peak rate with a p99 under {P99_S_MAX:g} s. A second user must see no errors, and "
        f"at most {SLOWDOWN_MAX:g} times the usual p99.",
    )
    tables = [
        table_of(f"One user at {OVERLOAD_FACTOR} times the capacity", floods),
        table_of(f"A second user at {SECOND_USER_SHARE:.0%} of the capacity", second_users),
    ]
    return Result("Overload", tables, verdict)


def _milliseconds(values_s: Sequence[float], share: float) -> float | None:
    return 1000 * percentile(values_s, share) if values_s else None


if __name__ == "__main__":
    sys.exit(main())
