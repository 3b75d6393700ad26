"""Runs a workload file on several stores in alternating rounds.

`rucketctl load alternate` has only two stores, and its turns are too short for large objects.
"""

import argparse
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from importlib.resources import files
from pathlib import Path

from rich.console import Console

from loadtests.bench.program import log
from loadtests.bench.rounds import Round, Row, turns
from loadtests.bench.servers.deployment import Deployment
from loadtests.errors import LoadTestError
from loadtests.execution import LoadTest, PreparedRun, prepared_run
from loadtests.outcome import Outcome
from loadtests.recording import Recording, merged
from loadtests.shapes import Steady
from loadtests.thresholds import TOTAL, Limits
from loadtests.verdict import generator_bottleneck, judge
from loadtests.worker_processes import Placement
from loadtests.workload_file import load_workload
from rucket_platform.reports.content import Outcome as CaseOutcome
from rucket_platform.targets.target import Account, Target
from rucket_platform.tools.progress import Progress

FOLDER = Path(str(files("loadtests"))) / "workloads"
WORKLOADS = {
    "put-1KiB": "PUT 1 KiB",
    "put-64KiB": "PUT 64 KiB",
    "put-1MiB": "PUT 1 MiB",
    "put-16MiB": "PUT 16 MiB",
    "get-1KiB": "GET 1 KiB (cached)",
    "get-1MiB": "GET 1 MiB (cached)",
    "get-16MiB": "GET 16 MiB (cached)",
    "mixed-64KiB": "Mixed 70/25/5, 64 KiB",
    "list": "LIST 200 keys",
}
"""The title of each file in `FOLDER`."""
CLIENT = "The client is the load kit, with the files in `loadtests/workloads`."
_READ_BACK_S = 0.3
_TIMEOUT_S = 60.0
_QUIET = Progress(Console(quiet=True))


class _Turn(Steady):
    @property
    def warm_up_s(self) -> float:
        return 0.0


@contextmanager
def prepared_runs(
    stores: Sequence[Deployment], name: str, client_count: int
) -> Iterator[list[PreparedRun]]:
    """Start a load generator for each store, and preload the objects of a workload file."""
    log(WORKLOADS[name])
    test = LoadTest(
        name,
        load_workload(str(FOLDER / f"{name}.toml"), {}),
        Placement(),
        {TOTAL: Limits(stall_s_max=_TIMEOUT_S)},
        client_count,
        duration_s=1,
        timeout_s=_TIMEOUT_S,
        read_back_s=_READ_BACK_S,
    )
    with ExitStack() as stack:
        runs = []
        for endpoint in (store.endpoint for store in stores):
            urls = tuple(endpoint.node(n).url for n in range(1 + len(endpoint.other_ports)))
            account = Account("bench", endpoint.access_key, endpoint.secret_key)
            target = Target(endpoint.name, urls, endpoint.region, (account,))
            runs.append(stack.enter_context(prepared_run(test, target, _QUIET, log)))
            # A deletion would start background work, which would disturb the next row.
            runs[-1].bucket.is_kept = True
        yield runs


def measure_row(
    stores: Sequence[Deployment], runs: Sequence[PreparedRun], options: argparse.Namespace
) -> Row:
    """Measure the rounds, and read some of the objects back.

    Raises:
        LoadTestError: A request failed or returned wrong data.
    """
    row: dict[str, list[Round]] = {run.target.name: [] for run in runs}
    outcomes: dict[str, list[Outcome]] = {name: [] for name in row}
    for (store, run), counts in turns(list(zip(stores, runs, strict=True)), options.rounds):
        before_s = store.processes.cpu_s()
        outcome = run.measure(_Turn(run.test.concurrency, options.seconds), None, lambda _: None)
        cpu_s = store.processes.cpu_s() - before_s
        outcomes[run.target.name].append(outcome)
        row[run.target.name] += [_round(outcome, options.seconds, cpu_s)] if counts else []
    for run in runs:
        _verify(run, outcomes[run.target.name])
    return row


def _round(outcome: Outcome, seconds: float, cpu_s: float) -> Round:
    total = merged(outcome.recording.totals().values())
    # On average, a request that was in flight at the end of the turn was half done.
    count, finished = total.latency.count + total.unmeasured / 2, total.count
    is_client_bound = bool(generator_bottleneck(outcome))
    p99_ms = total.waits.percentile_ms(0.99)
    return Round(count, seconds, cpu_s * count / max(1, finished), p99_ms, is_client_bound)


def _verify(run: PreparedRun, outcomes: Sequence[Outcome]) -> None:
    recording = Recording()
    for outcome in outcomes:
        recording.add(outcome.recording)
    whole = run.finish(replace(outcomes[0], recording=recording), _QUIET)
    if failures := [c.message for c in judge(whole).cases if c.outcome is CaseOutcome.FAILED]:
        raise LoadTestError(f"{run.test.name} failed on {run.target.name}: {failures[0]}")
    if whole.aborted:
        raise LoadTestError(f"{run.test.name} was aborted on {run.target.name}: {whole.aborted}")
