"""Send ten times a user's rate limit, and measure that user's rate and a second user's latency.

The server has two gateways, which must share the limit. The second user runs alone immediately
before each flood, because the speed of a shared machine changes from minute to minute.
"""

import argparse
import gc
import math
import secrets
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from multiprocessing import get_context
from multiprocessing.synchronize import Barrier
from pathlib import Path

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.overload.open_loop import KEY_COUNT, Load, Outcome, run
from loadtests.bench.program import GATE_FAILED, Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.rounds import percentile
from loadtests.bench.servers.rucket import Rucket, Settings
from rucket_platform.clients.admin import AccessKeyPair
from rucket_platform.reports.content import Cell, Verdict

KIB = 1024
OVERLOAD_FACTOR = 10
DEVIATION_MAX = 0.1
SLOWDOWN_MAX = 2.0
LIMITED_USER, SECOND_USER = "limited", "second"
LIMITS_PATH = f"/users/{LIMITED_USER}/rate-limits"
SECOND_USER_PER_S = 100
CONNECTION_COUNT = 16
START_TIMEOUT_S = 120
SDK_TIMEOUT_S = 30
SMALL_BYTES = 4 * KIB
SETTINGS: Settings = {"server": {"workers": 2}, "logging": {"log_requests": False}}


@dataclass(frozen=True, slots=True)
class Case:
    """A limit, and the requests that exceed it."""

    limit: str
    method: str
    size_bytes: int
    allowed_per_s: int

    @property
    def rate(self) -> int:
        """The value of the limit that allows `allowed_per_s` requests."""
        return self.allowed_per_s * (self.size_bytes if "bytes" in self.limit else 1)


CASES = (
    Case("read_requests_per_s", "GET", SMALL_BYTES, 100),
    Case("read_bytes_per_s", "GET", 256 * KIB, 32),
    Case("write_requests_per_s", "PUT", SMALL_BYTES, 50),
    Case("write_bytes_per_s", "PUT", 256 * KIB, 32),
)
"""The large writes come last, so that their garbage collection cannot raise a usual p99."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """The results for one limit.

    Attributes:
        usual, disturbed: The second user without and with the flood.
    """

    case: Case
    flood: Outcome
    usual: Outcome
    disturbed: Outcome

    @property
    def share(self) -> float:
        """The limited user's rate relative to the limit, including the initial burst."""
        return self.flood.served_per_s / self.case.allowed_per_s

    @property
    def slowdown(self) -> float:
        """The second user's p99 during the flood, relative to the usual p99."""
        return percentile(self.disturbed.served_s, 0.99) / percentile(self.usual.served_s, 0.99)

    @property
    def error_count(self) -> int:
        """The number of failed requests, except for the refusals of the limited user."""
        return self.flood.failures.total() + self.usual.error_count + self.disturbed.error_count

    @property
    def meets_targets(self) -> bool:
        """Whether the limit held, and both users got the required service."""
        return (
            abs(self.share - 1) <= DEVIATION_MAX
            and not self.error_count
            and self.slowdown <= SLOWDOWN_MAX
        )


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.overload.rate_limits", __doc__)
    parser.add_count("--seconds", 20, "duration of each measurement, at least 11 to pass")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    found: list[Measurement] = []
    spawn = get_context("spawn")
    with (
        ProcessPoolExecutor(2, spawn, _prepare_generator, (spawn.Barrier(2),)) as pool,
        Rucket(folder, settings=SETTINGS) as rucket,
    ):
        admin = rucket.admin()
        limited, second = (Store(_user(rucket, name)) for name in (LIMITED_USER, SECOND_USER))
        limited.open()
        second.open()
        small = _seeded(second, SMALL_BYTES, options.seconds)
        small = replace(small, rate_per_s=SECOND_USER_PER_S, jitter_seed=1)
        # The warm-up also starts both generators, whose imports would disturb the first case.
        list(pool.map(run, [replace(small, method=each, seconds=1) for each in ("GET", "PUT")]))
        for case in CASES:
            light = replace(small, method=case.method)
            usual = pool.submit(run, light).result()
            flood = _seeded(limited, case.size_bytes, options.seconds)
            flood = replace(flood, timeout_s=SDK_TIMEOUT_S)  # Its requests wait for their turns.
            flood_per_s = OVERLOAD_FACTOR * case.allowed_per_s
            flood = replace(flood, method=case.method, rate_per_s=flood_per_s, jitter_seed=2)
            admin.change_setting(LIMITS_PATH, {case.limit: case.rate})
            log(f"{case.limit} = {case.rate}: sending {flood_per_s} requests per second")
            flooded, disturbed = pool.map(run, (flood, light))
            admin.change_setting(LIMITS_PATH, {case.limit: None})
            found.append(Measurement(case, flooded, usual, disturbed))
    return result_of(found)


def _prepare_generator(all_started: Barrier) -> None:
    gc.disable()  # A pause of the load generator would count as the server's latency.
    all_started.wait(START_TIMEOUT_S)


def _user(rucket: Rucket, name: str) -> Endpoint:
    key = AccessKeyPair(name, secrets.token_hex(16))
    rucket.admin().create_user(name, display_name=None, email=None)
    rucket.admin().create_access_key(name, key)
    return replace(rucket.endpoint, access_key=name, secret_key=key.secret_access_key)


def _seeded(store: Store, size_bytes: int, seconds: float) -> Load:
    """Store every object that a load reads, and return that load."""
    load = Load(
        store.endpoint, store.bucket, size_bytes, seconds, connection_count=CONNECTION_COUNT
    )
    if run(replace(load, seconds=1, rate_per_s=KEY_COUNT)).error_count:
        raise EndpointError(f"cannot store the objects in bucket {store.bucket}")
    return load


def result_of(found: Sequence[Measurement]) -> Result:
    """Build the table, and judge the measurements."""
    rows: list[dict[str, Cell]] = [
        {
            "Limit": each.case.limit,
            "Served ÷ limit": each.share,
            "Refused": len(each.flood.refused_s),
            "Other errors": each.error_count,
            "Second user's usual p50, ms": _latency_ms(each.usual, 0.5),
            "p50 in the flood, ms": _latency_ms(each.disturbed, 0.5),
            "Usual p99, ms": _latency_ms(each.usual, 0.99),
            "p99 in the flood, ms": _latency_ms(each.disturbed, 0.99),
            "p99 ÷ usual": each.slowdown if math.isfinite(each.slowdown) else None,
        }
        for each in found
    ]
    missed = [each.case.limit for each in found if not each.meets_targets]
    outcome = f"These rows failed: {', '.join(missed)}." if missed else "All rows passed."
    verdict = Verdict(
        not missed,
        f"The limited user must stay within {DEVIATION_MAX:.0%} of each limit. A second user must "
        f"see no errors, and at most {SLOWDOWN_MAX:g} times the usual p99. {outcome}",
    )
    table = table_of(f"One user at {OVERLOAD_FACTOR} times a rate limit", rows)
    return Result("Rate limits", [table], verdict, exit_code=GATE_FAILED if missed else 0)


def _latency_ms(outcome: Outcome, share: float) -> float | None:
    return 1000 * percentile(outcome.served_s, share) if outcome.served_s else None


if __name__ == "__main__":
    sys.exit(main())
