"""Entry point of `python -m loadtests.bench`. Writes a report only if all runs succeed."""

import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from statistics import median

from rich.console import Console

from loadtests.bench.arguments import GARAGE, MINIO, Options, parse_options
from loadtests.bench.calibration import measure_calibration_s
from loadtests.bench.client_limits import ClientLimit, find_client_limits, profile_client
from loadtests.bench.endpoints import EndpointError, require_loopback
from loadtests.bench.figures import Ratio, Sample, Summary, compare, summarize
from loadtests.bench.gate import (
    compare_with_baseline,
    costs,
    read_baseline,
    to_lines,
    write_baseline,
)
from loadtests.bench.http_load import LoadError
from loadtests.bench.limits import LimitSummary, measure_limits
from loadtests.bench.machine import commit, describe_machine
from loadtests.bench.peers.garage import running_garage
from loadtests.bench.peers.minio import running_minio
from loadtests.bench.peers.process import require_executable
from loadtests.bench.processes import ProcessTree, local_rucket
from loadtests.bench.report import Report, print_report, write_report
from loadtests.bench.runner import StoreUnderTest, measure, workloads
from loadtests.bench.store import Store
from loadtests.bench.workloads import Workload

FAILED = 1
CPU_LIMIT_EXCEEDED = 3
INTERRUPTED = 130
FILE_WIDTH = 160


def main(arguments: Sequence[str]) -> int:
    """Run the benchmark and return the exit code."""
    options = parse_options(arguments)
    console = Console()
    if not console.is_terminal:
        console.width = FILE_WIDTH
    messages = Console(stderr=True)
    try:
        report = _bench(options, _without_secrets(arguments), messages)
    except (EndpointError, LoadError) as error:
        for each in _error_chain(error):
            messages.print(str(each), style="red", markup=False)
        messages.print("No report was written.", style="red")
        return FAILED
    except KeyboardInterrupt:
        messages.print("Interrupted. No report was written.", style="red")
        return INTERRUPTED
    print_report(report, console)
    if options.report is not None:
        write_report(report, options.report)
        messages.print(f"report written to {options.report}")
    if report.verdicts:
        lines = "\n".join(to_lines(report.verdicts))
        messages.print(lines, markup=False, highlight=False, soft_wrap=True)
    return CPU_LIMIT_EXCEEDED if any(each.is_exceeded for each in report.verdicts) else 0


def _error_chain(error: BaseException | None) -> list[BaseException]:
    """Return the original error, followed by any errors raised during cleanup."""
    found: list[BaseException] = []
    while error is not None:
        if isinstance(error, EndpointError | LoadError):
            found.insert(0, error)
        error = error.__context__
    return found


def _bench(options: Options, command: str, messages: Console) -> Report:
    chosen = workloads(options)
    if not chosen:
        raise EndpointError(
            "no workload matches the regular expression given with `--only`. Check the expression."
        )
    baseline = read_baseline(options.cpu_gate) if options.cpu_gate is not None else None
    machine = describe_machine(options.data_dir or Path(tempfile.gettempdir()))
    with ExitStack() as stack:
        stores, servers = _open_stores(options, stack)
        calibrations_s = [measure_calibration_s()]
        target = stores[0].store
        with _progress(messages) as progress:
            samples = measure(stores, chosen, options, progress)
            calibrations_s.append(measure_calibration_s())
            summaries, ratios = _summarize_samples(samples, [each.store.name for each in stores])
            client_limits = _client_limits(summaries, target, chosen, options)
            limits = _limits(target, options, progress)
    cpu_costs = costs(samples, target.name, median(calibrations_s))
    if options.cpu_baseline is not None:
        write_baseline(options.cpu_baseline, cpu_costs)
    return Report(
        command=command,
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        commit=commit(),
        quick=options.quick,
        machine=machine,
        servers=servers,
        summaries=summaries,
        ratios=ratios,
        client_limits=client_limits,
        limits=limits,
        costs=cpu_costs,
        verdicts=compare_with_baseline(cpu_costs, baseline, options.tolerance)
        if baseline is not None
        else [],
    )


@contextmanager
def _progress(messages: Console) -> Iterator[Callable[[str], None]]:
    """Show progress as a status line on a terminal, or otherwise as a line per workload."""
    if messages.is_terminal:
        with messages.status("starting") as status:
            yield status.update
        return
    reported = set()

    def report_step(step: str) -> None:
        workload = step.partition(":")[0]
        if workload not in reported:
            reported.add(workload)
            messages.print(workload, markup=False, highlight=False)

    yield report_step


def _client_limits(
    summaries: Sequence[Summary], target: Store, chosen: Sequence[Workload], options: Options
) -> list[ClientLimit]:
    by_name = {workload.name: workload for workload in chosen}
    return [
        replace(each, functions=profile_client(by_name[each.workload], target, options.seconds))
        for each in find_client_limits(summaries, target.name)
    ]


def _limits(target: Store, options: Options, progress: Callable[[str], None]) -> list[LimitSummary]:
    if not options.limits:
        return []
    disk = options.data_dir or Path(tempfile.gettempdir())
    return measure_limits(target, disk, options.round_count, options.seconds, progress)


def _open_stores(options: Options, stack: ExitStack) -> tuple[list[StoreUnderTest], dict[str, str]]:
    """Open all stores, starting with the target. `stack` deletes their buckets on exit."""
    pids = dict(options.pids)
    target = options.target
    for endpoint in (target, *options.peers):
        if endpoint is not None and not options.allow_remote:
            require_loopback(endpoint)
    require_executable("--minio", options.minio)
    require_executable("--garage", options.garage)
    if target is None:
        target, pids["rucket"] = stack.enter_context(local_rucket(options.data_dir))
    started = []
    for name, program, running in (
        (MINIO, options.minio, running_minio),
        (GARAGE, options.garage, running_garage),
    ):
        if program is not None:
            peer = stack.enter_context(running(program, _new_folder(options, stack), name, 1))
            started.append(peer.endpoint)
            (pids[name],) = peer.pids
    stores = []
    servers = {}
    for endpoint in (target, *options.peers, *started):
        store = Store(endpoint, options.kept_bucket)
        servers[store.name] = store.open()
        if endpoint is options.target or endpoint in options.peers:
            # A server that the benchmark started is cleaned up by deleting its directory.
            stack.callback(store.close)
        pid = pids.get(store.name)
        stores.append(StoreUnderTest(store, ProcessTree(pid) if pid is not None else None))
    return stores, servers


def _new_folder(options: Options, stack: ExitStack) -> Path:
    """Create a directory for a server's data, which `stack` deletes on exit."""
    if options.data_dir is not None:
        options.data_dir.mkdir(parents=True, exist_ok=True)
    folder = tempfile.TemporaryDirectory(prefix="rucket-peer-", dir=options.data_dir)
    return Path(stack.enter_context(folder))


def _summarize_samples(
    samples: Sequence[Sample], store_names: Sequence[str]
) -> tuple[list[Summary], list[Ratio]]:
    summaries = []
    ratios = []
    for _, same_workload in groupby(samples, key=lambda each: each.workload):
        rounds = list(same_workload)
        by_store = {
            name: sorted(
                (each for each in rounds if each.store == name), key=lambda each: each.round_index
            )
            for name in store_names
        }
        summaries += [summarize(by_store[name]) for name in store_names]
        target, *peers = store_names
        ratios += [compare(by_store[target], by_store[peer]) for peer in peers]
    return summaries, ratios


def _without_secrets(arguments: Sequence[str]) -> str:
    """Return the command line for the report, with credentials redacted."""
    redacted = [
        each.partition(",")[0] + ",…,…" if each.count(",") == 2 and "://" in each else each
        for each in arguments
    ]
    return shlex.join(["python", "-m", "loadtests.bench", *redacted])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
