"""Measures the background cost of one machine with parity that serves one small GET per second.

The exit code is 3 if the server's threads wake up more often than the limit allows. The number of
wake-ups depends much less on the machine and its load than the CPU time does.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from loadtests.bench.program import BASELINE, GATE_FAILED, Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.on_disks import RucketOnDisks
from loadtests.bench.units import KIB
from rucket_platform.reports.content import Verdict

DISK_COUNT = 8
WAKEUPS_PER_S_MAX = 650
_KEY = "light"
_VARIABLES = {"RUCKET__SERVER__WORKERS": "1"}
"""The number of gateways, and thus of wake-ups, would otherwise depend on the number of cores."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.light_load", __doc__, ["baseline"])
    parser.add_count("--settle", 60, "seconds of reads between the last write and the measurement")
    parser.add_count("--seconds", 30, "duration of the measurement")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    programs = {"Rucket": None} | ({BASELINE: options.baseline} if options.baseline else {})
    with ExitStack() as stack:
        servers = []
        for name, program in programs.items():
            disks = [folder / name / f"disk{number}" for number in range(DISK_COUNT)]
            for disk in disks:
                disk.mkdir(parents=True)
            server = RucketOnDisks(folder, [disks], (), _VARIABLES, name=name, program=program)
            stack.enter_context(server)
            server.store.s3().put_object(Bucket=server.store.bucket, Key=_KEY, Body=bytes(KIB))
            servers.append(server)
        log(f"reading for {options.settle + options.seconds} s")
        _read(servers, options.settle)
        before = [(each.processes.cpu_s(), each.processes.wakeup_count()) for each in servers]
        elapsed_s = _read(servers, options.seconds)
        costs = {
            each.store.name: (
                (each.processes.cpu_s() - cpu_s) / elapsed_s,
                (each.processes.wakeup_count() - wakeup_count) / elapsed_s,
            )
            for each, (cpu_s, wakeup_count) in zip(servers, before, strict=True)
        }
    table = table_of(
        f"{DISK_COUNT} disks, one small GET per second",
        (
            {"Server": name, "% of a core": 100 * cores, "Wake-ups/s": wakeups_per_s}
            for name, (cores, wakeups_per_s) in costs.items()
        ),
    )
    wakeups_per_s = costs["Rucket"][1]
    has_passed = wakeups_per_s <= WAKEUPS_PER_S_MAX
    sentence = f"Rucket woke {wakeups_per_s:.0f} times a second. The limit is {WAKEUPS_PER_S_MAX}."
    exit_code = 0 if has_passed else GATE_FAILED
    return Result("Light load", [table], Verdict(has_passed, sentence), exit_code=exit_code)


def _read(servers: Sequence[RucketOnDisks], seconds: int) -> float:
    """Read an object from each server once per second, and return the elapsed time."""
    started_s = time.monotonic()
    for second in range(1, seconds + 1):
        for server in servers:
            server.store.s3().get_object(Bucket=server.store.bucket, Key=_KEY)["Body"].read()
        time.sleep(max(0.0, started_s + second - time.monotonic()))
    return time.monotonic() - started_s


if __name__ == "__main__":
    sys.exit(main())
