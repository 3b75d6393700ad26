"""Compares the store under test with the machine's maximum throughput.

Reads are compared with nginx. Writes are compared with writing and syncing plain files.

Both sides handle the same bytes, and their runs alternate.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from loadtests.bench.clients.distinct_bodies import distinct_body
from loadtests.bench.clients.store import Store, object_key
from loadtests.bench.clients.wrk import run_wrk
from loadtests.bench.limits.durable_writes import run_durable_writes
from loadtests.bench.program import log
from loadtests.bench.reporting.results import table_of
from loadtests.bench.reporting.throughput import format_ratio
from loadtests.bench.runner import Rounds
from loadtests.bench.servers.deployment import LOOPBACK
from loadtests.bench.servers.nginx import nginx
from loadtests.bench.units import MIB, format_size
from loadtests.bench.workloads.basic_workloads import PutObjects
from rucket_platform.reports.content import Cell, Table

OBJECT_COUNT = 16
GET_LIMITS = ((1024, 0.3), (MIB, 0.6))
PUT_LIMITS = ((MIB, 0.6),)


@dataclass(frozen=True, slots=True)
class LimitSummary:
    """The target's rate compared with the machine's maximum rate. Rates are per second."""

    name: str
    limit: str
    target_per_second: float
    limit_per_second: float
    ratio: float
    ratio_low: float
    ratio_high: float
    wanted: float

    @property
    def is_met(self) -> bool:
        """Whether the target reaches the required fraction of the limit."""
        return self.ratio >= self.wanted


@dataclass(frozen=True, slots=True)
class Comparison:
    """Two functions that measure the store's rate and the machine's maximum rate.

    Each function runs for a given duration and returns a rate.
    """

    name: str
    limit: str
    wanted: float
    run_target: Callable[[float], float]
    run_limit: Callable[[float], float]


def measure_limits(store: Store, folder: Path, rounds: Rounds) -> list[LimitSummary]:
    """Compare the target with the machine's maximum read and write rates.

    `folder` is a directory on the target's disk.

    Raises:
        EndpointError: nginx or wrk is missing.
        LoadError: A server sent an unexpected response.
    """
    (folder / "files").mkdir()
    with nginx(folder, folder / "files") as server:
        port = server.endpoint.port
        pairs = [_get_pair(store, size, wanted, port, folder) for size, wanted in GET_LIMITS]
        pairs += [_put_pair(store, size, wanted, folder) for size, wanted in PUT_LIMITS]
        return [_measure(pair, rounds.count, rounds.seconds) for pair in pairs]


def limits_table(limits: Sequence[LimitSummary]) -> Table:
    """Tabulate the comparisons."""
    rows: list[dict[str, Cell]] = [
        {
            "workload": each.name,
            "limit": each.limit,
            "per s": each.target_per_second,
            "limit per s": each.limit_per_second,
            "ratio": format_ratio(each.ratio, each.ratio_low, each.ratio_high),
            "goal": f"{each.wanted:.1f}" + ("" if each.is_met else ", missed"),
        }
        for each in limits
    ]
    return table_of("Compared with the machine's limits", rows)


def _measure(pair: Comparison, round_count: int, seconds: float) -> LimitSummary:
    target_rates, limit_rates = [], []
    pair.run_target(min(1.0, seconds))
    pair.run_limit(min(1.0, seconds))
    for number in range(round_count):
        log(f"{pair.name} compared with {pair.limit}: round {number + 1}")
        target_rates.append(pair.run_target(seconds))
        limit_rates.append(pair.run_limit(seconds))
    ratios = [
        target_rate / limit_rate
        for target_rate, limit_rate in zip(target_rates, limit_rates, strict=True)
    ]
    return LimitSummary(
        name=pair.name,
        limit=pair.limit,
        target_per_second=median(target_rates),
        limit_per_second=median(limit_rates),
        ratio=median(ratios),
        ratio_low=min(ratios),
        ratio_high=max(ratios),
        wanted=pair.wanted,
    )


def _get_pair(store: Store, size: int, wanted: float, port: int, directory: Path) -> Comparison:
    """Use wrk to compare presigned GETs with nginx serving the same bytes from files."""
    prefix = f"limit/{size}"
    store.seed(prefix, OBJECT_COUNT, size)
    store.read_back(prefix, range(OBJECT_COUNT), size)
    files = directory / "files" / str(size)
    files.mkdir()
    for number in range(OBJECT_COUNT):
        (files / str(number)).write_bytes(distinct_body(object_key(prefix, number), size).data)
    signer = store.signer()
    script = directory / f"{size}.lua"

    def run_target(seconds: float) -> float:
        targets = [
            signer.presigned_target("GET", store.path(object_key(prefix, number)))
            for number in range(OBJECT_COUNT)
        ]
        host, target_port = store.endpoint.host, store.endpoint.port
        return run_wrk(host, target_port, targets, seconds, script).per_second

    def run_limit(seconds: float) -> float:
        targets = [f"/{size}/{number}" for number in range(OBJECT_COUNT)]
        return run_wrk(LOOPBACK, port, targets, seconds, script).per_second

    return Comparison(f"presigned GET {format_size(size)}", "nginx", wanted, run_target, run_limit)


def _put_pair(store: Store, size: int, wanted: float, directory: Path) -> Comparison:
    """Compare durable PUTs with hashing, writing and syncing the same bytes directly.

    The direct writes do not compute SHA-256, so the PUT bodies are left unsigned to keep the
    comparison fair. SDKs also send unsigned bodies over TLS.
    """

    def run_target(seconds: float) -> float:
        measured = PutObjects(size, signs_bodies=False).stage(store).run(seconds)
        return measured.unit_count / measured.elapsed_s

    return Comparison(
        name=f"durable PUT {format_size(size)}",
        limit="MD5, write, fdatasync",
        wanted=wanted,
        run_target=run_target,
        run_limit=lambda seconds: run_durable_writes(directory, size, seconds),
    )
