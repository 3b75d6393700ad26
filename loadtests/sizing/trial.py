"""Runs a workload between readings of the servers' metrics. Imports Locust.

The load is a closed loop, because the cost of a request falls as the nodes get busier: more
commands share each batch and each sync. Only the cost at saturation determines the capacity.

The readings are taken while no request is running. Every request between them is therefore counted
exactly, and no scrape competes with the load.
"""

from __future__ import annotations

import math
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from loadtests.execution import prepared_run
from loadtests.outcome import Outcome
from loadtests.recording import merged
from loadtests.shapes import Steady
from loadtests.sizing.measurement import Measurement, Period, calculate_costs
from loadtests.sizing.readings import check_nodes, read_nodes
from loadtests.thresholds import TOTAL
from loadtests.verdict import judge
from rucket_platform.command_line import ExitCode

if TYPE_CHECKING:
    from collections.abc import Callable

    from loadtests.execution import LoadTest
    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress

_IDLE_S_MAX = 15.0
"""Nodes poll less after 30 seconds without requests, which would understate their fixed cost."""
_SETTLING_SHARE = 0.25


def run_trial(
    test: LoadTest, target: Target, progress: Progress, on_leftovers: Callable[[str], None]
) -> tuple[Outcome, Measurement | None]:
    """Measure the costs of a workload. A run that does not pass yields no measurement.

    Raises:
        LoadTestError: The store cannot be sized, or its costs could not be determined.
    """
    urls = target.metrics
    check_nodes(read_nodes(urls))
    idle_s = min(_IDLE_S_MAX, test.duration_s / 2)
    warm_up_s = math.ceil(test.duration_s * _SETTLING_SHARE)
    with prepared_run(test, replace(target, metrics=(), pids=()), progress, on_leftovers) as run:
        with progress.step("measuring the idle nodes", typical_duration=f"{idle_s:.0f} s"):
            time.sleep(idle_s * _SETTLING_SHARE)
            first = read_nodes(urls)
            time.sleep(idle_s)
            idle = Period(first, read_nodes(urls))
        title = f"{test.name}, {test.concurrency} users, on {target.name}"
        with progress.step(title, typical_duration=f"{warm_up_s + test.duration_s} s") as show:
            warm_up = run.measure(Steady(test.concurrency, warm_up_s), None, show)
            before = read_nodes(urls)
            outcome = run.measure(Steady(test.concurrency, test.duration_s), None, show)
            loaded = Period(before, read_nodes(urls))
        served = merged(outcome.recording.totals().values())
        request_count = served.latency.count + served.unmeasured  # Some finish after the end.
        outcome.recording.add_mismatches(warm_up.recording.wrong_bytes)
        outcome = run.finish(outcome, progress)
    judgment = judge(outcome)
    if judgment.exit_code is not ExitCode.PASSED:
        return outcome, None
    check_nodes(loaded.after)
    total = outcome.figures()[TOTAL]
    is_local = not (test.placement.hosts or test.placement.expected)
    return outcome, Measurement(
        name=test.name,
        product=target.product,
        started=outcome.started,
        workload=test.workload,
        concurrency=test.concurrency,
        rate=total["throughput"],
        p99_ms=total["p99_ms"],
        costs=calculate_costs(idle, loaded, request_count),
        counts_client_traffic=is_local and _own_host() in {node.host for node in loaded.after},
        warnings=judgment.warnings,
    )


def _own_host() -> tuple[str, str] | None:
    """Return what `Reading.host` would be for this process."""
    with suppress(OSError):
        boot_id = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return boot_id, str(Path("/proc/self/ns/net").stat().st_ino)
    return None
