"""Detects and profiles workloads whose throughput is limited by the client's CPU time."""

import cProfile
import pstats
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.clients.store import Store
from loadtests.bench.reporting.figures import Summary
from loadtests.bench.workloads.basic_workloads import Workload

US = 1_000_000
CLIENT_BOUND_SHARE = 0.5
FUNCTION_COUNT = 6


@dataclass(frozen=True, slots=True)
class ClientLimit:
    """A workload in which the client is close to being the bottleneck.

    Attributes:
        client_cpu_us: The client's CPU time per request.
        per_second_max: The rate that the client would reach on a dedicated core if the server
            took no time.
        reached: The target's rate as a fraction of `per_second_max`.
        ratios_max: The highest possible ratio of the target's rate to each peer's rate.
        functions: The client functions that use the most time, in descending order.
    """

    workload: str
    client_cpu_us: float
    per_second_max: float
    reached: float
    ratios_max: dict[str, float]
    functions: tuple[str, ...]

    def describe(self) -> str:
        """Explain the limit for the report."""
        ratios = ", ".join(f"{ratio:.1f} over {peer}" for peer, ratio in self.ratios_max.items())
        return (
            f"{self.workload}: the client uses {self.client_cpu_us:,.1f} µs of CPU time per "
            f"request, which allows at most {self.per_second_max:,.0f} requests per second. The "
            f"target reaches {self.reached:.0%} of that rate."
            + (f" The highest possible speedup is {ratios}." if ratios else "")
            + f" The client spends this time in {'; '.join(self.functions)}."
        )


def find_client_limits(summaries: Sequence[Summary], target: str) -> list[ClientLimit]:
    """Return the workloads in which the target reaches at least half the client's maximum rate."""
    found = []
    for summary in summaries:
        per_second_max = US / summary.client_cpu_us_per_unit
        if summary.store != target or summary.per_second < CLIENT_BOUND_SHARE * per_second_max:
            continue
        ratios_max = {
            peer.store: per_second_max / peer.per_second
            for peer in summaries
            if peer.workload == summary.workload and peer.store != target
        }
        found.append(
            ClientLimit(
                workload=summary.workload,
                client_cpu_us=summary.client_cpu_us_per_unit,
                per_second_max=per_second_max,
                reached=summary.per_second / per_second_max,
                ratios_max=ratios_max,
                functions=(),
            )
        )
    return found


def profile_client(workload: Workload, store: Store, seconds: float) -> tuple[str, ...]:
    """Profile the client during an extra run that is excluded from the results.

    Time spent waiting is omitted. The profiler inflates the cost of Python calls, so the
    percentages only indicate which functions matter.
    """
    staged = workload.stage(store)
    profile = cProfile.Profile()
    profile.enable()
    try:
        staged.run(seconds)
    finally:
        profile.disable()
    return _top_functions(pstats.Stats(profile))


def _top_functions(stats: pstats.Stats) -> tuple[str, ...]:
    self_time_s = {
        f"{Path(row.file_name).stem}.{name}" if row.file_name != "~" else name: row.tottime
        for name, row in stats.get_stats_profile().func_profiles.items()
        if not _is_waiting(name)
    }
    total_s = sum(self_time_s.values()) or 1.0
    top = sorted(self_time_s, key=lambda name: self_time_s[name], reverse=True)[:FUNCTION_COUNT]
    return tuple(f"{self_time_s[name] / total_s:.0%} {name}" for name in top)


def _is_waiting(name: str) -> bool:
    return "poll" in name or "select" in name or "sleep" in name
