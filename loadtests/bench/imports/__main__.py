"""Compare `rucket import objects` with rclone, and measure its last pass and peak memory.

The comparisons copy from MinIO into one Rucket server, and need --minio and --rclone.
"""

import argparse
import io
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.imports.generated_source import generated_source
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.results import Result, combine, table_of
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import MIB
from rucket_platform.clients.listings import pages_of
from rucket_platform.command_line import positive_int
from rucket_platform.installation import scripts_directory
from rucket_platform.reports.content import Cell, Verdict

SMALL_BYTES, LARGE_BYTES = 4096, 64 * MIB
MEMORY_MIB_MAX = 300
LAST_PASS_RATIO_MAX = 3
FOLDER_COUNT = 1000
"""The objects per folder for the last pass, of which one folder is written after the first pass."""

POLL_S = 0.02


class Usage(NamedTuple):
    """The elapsed time of a command, including its startup, its peak memory and its output."""

    seconds: float
    peak_mib: float
    output: str


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.imports", __doc__, ["minio", "rclone"])
    parser.add_count("--rounds", 3, "copies by each program, in alternating order")
    parser.add_count("--concurrency", 16, "parallel transfers of both programs")
    parser.add_count("--small", 5000, "number of 4 KiB objects")
    parser.add_count("--large", 16, "number of 64 MiB objects")
    parser.add_count("--listed", 200_000, "number of objects for the last pass with --no-recheck")
    parser.add_argument(
        "--versions",
        type=positive_int,
        nargs="*",
        default=[20_000, 200_000],
        metavar="N",
        help="bucket sizes at which to measure memory (default: 20000 200000)",
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    parts = []
    if options.minio and options.rclone:
        require_free_space(
            folder, (2 * options.rounds + 1) * options.large * LARGE_BYTES, "--large"
        )
        parts += [_speed(options, folder), _downtime(options, folder)]
    elif options.minio or options.rclone or not options.versions:
        raise EndpointError("the comparison needs both --minio and --rclone")
    if options.versions:
        parts.append(_memory(options, folder))
    return combine("Object import", parts)


def _speed(options: argparse.Namespace, folder: Path) -> Result:
    rows: list[dict[str, Cell]] = []
    ratios = []
    with Minio(folder, program=options.minio) as minio, Rucket(folder) as rucket:
        small, large = minio.store, Store(minio.endpoint)
        small.seed("small", options.small, SMALL_BYTES)
        large.open()
        body = os.urandom(LARGE_BYTES)
        for number in range(options.large):
            large.s3().upload_fileobj(io.BytesIO(body), large.bucket, str(number))
        for source, count, size in (
            (small, options.small, "4 KiB"),
            (large, options.large, "64 MiB"),
        ):
            rounds = [_round(options, source, rucket.endpoint, n) for n in range(options.rounds)]
            ratios.append(
                median(each["rclone"].seconds / each["Import"].seconds for each in rounds)
            )
            row: dict[str, Cell] = {"Objects": f"{count:,} of {size}"}
            row.update({f"{name} s": median(r[name].seconds for r in rounds) for name in rounds[0]})
            row["Speed ÷ rclone"] = ratios[-1]
            row["Peak MiB"] = max(each["Import"].peak_mib for each in rounds)
            rows.append(row)
    verdict = Verdict(min(ratios) >= 1, "The import must be at least as fast as rclone.")
    return Result("Speed", [table_of("Copying from MinIO", rows)], verdict)


def _round(
    options: argparse.Namespace, source: Store, new: Endpoint, number: int
) -> dict[str, Usage]:
    usages, old = {}, source.endpoint
    environment = _environment(old, new)
    for name in ("Import", "rclone") if number % 2 else ("rclone", "Import"):
        target = Store(new)
        target.open()
        if name == "Import":
            command = _import_command(options, old.url, f"{source.bucket}:{target.bucket}", new)
        else:
            command = [str(options.rclone), "copy", f"old:{source.bucket}", f"new:{target.bucket}"]
            command += [f"--{flag}={options.concurrency}" for flag in ("transfers", "checkers")]
            command += ["--metadata", "--config=/dev/null"]
        usages[name] = _run(command, environment)
        log(f"{name}: {usages[name].seconds:.2f} s")
        if _sizes(target) != _sizes(source):
            raise EndpointError(f"{name} did not copy every object")
        if name == "Import":
            usages["Last pass"] = _run([*command, "--finish"], environment)
    return usages


def _downtime(options: argparse.Namespace, folder: Path) -> Result:
    """Times the last pass against one plain listing of the source."""
    (folder := folder / "downtime").mkdir()
    with Minio(folder, program=options.minio) as minio, Rucket(folder) as rucket:
        source, new = minio.store, rucket.endpoint
        environment, url = _environment(source.endpoint, new), source.endpoint.url
        late_count = max(1, options.listed // FOLDER_COUNT)
        early_count = options.listed - late_count
        for start in range(0, early_count, FOLDER_COUNT):
            source.seed(f"early-{start:09}", min(FOLDER_COUNT, early_count - start), 1)
        commands = [
            _import_command(options, url, f"{source.bucket}:copy-{number}", new)
            for number in range(options.rounds)
        ]
        estimates = [_estimate_s(_run([*each, "-f", "json"], environment)) for each in commands]
        source.seed("late", late_count, 1)
        size = [str(options.rclone), "size", f"old:{source.bucket}", "--config=/dev/null"]
        rounds = [
            (_run(size, environment), _run([*each, "--finish", "--no-recheck"], environment))
            for each in commands
        ]
    ratio = median(last.seconds / listing.seconds for listing, last in rounds)
    row: dict[str, Cell] = {
        "Objects": options.listed,
        "rclone size s": median(listing.seconds for listing, _ in rounds),
        "Last pass s": median(last.seconds for _, last in rounds),
        "Estimate s": median(estimates),
        "Time ÷ rclone": ratio,
    }
    verdict = Verdict(
        ratio <= LAST_PASS_RATIO_MAX,
        f"The last pass must take at most {LAST_PASS_RATIO_MAX} times as long as rclone size.",
    )
    return Result("Downtime", [table_of("Last pass with --no-recheck", [row])], verdict)


def _estimate_s(first_pass: Usage) -> float:
    document = json.loads(first_pass.output[first_pass.output.index("{") :])
    return float(document["buckets"][0]["downtime_without_recheck_s"])


def _memory(options: argparse.Namespace, folder: Path) -> Result:
    usages = {}
    with generated_source() as url, Rucket(folder) as rucket:
        new = rucket.endpoint
        for count in dict.fromkeys(options.versions):
            log(f"importing {count:,} versions")
            command = _import_command(options, url, f"versions-{count}", new)
            usages[count] = _run([*command, "--finish"], _environment(new, new))
            log(f"{usages[count].peak_mib:.0f} MiB, {usages[count].seconds:.1f} s")
    rows = [
        {"Versions": n, "Peak MiB": u.peak_mib, "Seconds": u.seconds} for n, u in usages.items()
    ]
    fits = all(each.peak_mib < MEMORY_MIB_MAX for each in usages.values())
    verdict = Verdict(fits, f"The command must use less than {MEMORY_MIB_MAX} MiB.")
    return Result("Memory", [table_of("Memory of the import command", rows)], verdict)


def _import_command(options: argparse.Namespace, url: str, bucket: str, new: Endpoint) -> list[str]:
    flags = [
        "-e",
        new.url,
        f"--concurrency={options.concurrency}",
        f"--hidden-objects={os.devnull}",
    ]
    return [str(scripts_directory() / "rucket"), "import", "objects", url, bucket, *flags]


def _environment(old: Endpoint, new: Endpoint) -> dict[str, str]:
    variables = {"PATH": os.defpath}
    for remote, prefix, store in (("OLD", "RUCKET_SOURCE", old), ("NEW", "RUCKET", new)):
        variables |= {
            f"{prefix}_ACCESS_KEY": store.access_key,
            f"{prefix}_SECRET_KEY": store.secret_key,
            f"RCLONE_CONFIG_{remote}_TYPE": "s3",
            f"RCLONE_CONFIG_{remote}_PROVIDER": "Minio",
            f"RCLONE_CONFIG_{remote}_ENDPOINT": store.url,
            f"RCLONE_CONFIG_{remote}_ACCESS_KEY_ID": store.access_key,
            f"RCLONE_CONFIG_{remote}_SECRET_ACCESS_KEY": store.secret_key,
        }
    return variables


def _sizes(store: Store) -> dict[str, int]:
    pages = pages_of(store.s3(), "list_objects_v2", Bucket=store.bucket)
    return {row["Key"]: row["Size"] for page in pages for row in page.get("Contents", [])}


def _run(command: Sequence[str], environment: Mapping[str, str]) -> Usage:
    started_s, peak_kib = time.monotonic(), 0
    with (
        tempfile.TemporaryFile("w+") as output,
        subprocess.Popen(command, env=environment, stdout=output, stderr=output) as process,
    ):
        try:
            while process.poll() is None:
                # The peak in getrusage would include the memory of this process before the exec.
                with suppress(OSError, IndexError):
                    status = Path(f"/proc/{process.pid}/status").read_text()
                    peak_kib = int(status.partition("VmHWM:")[2].split()[0])
                time.sleep(POLL_S)
        finally:
            process.kill()
        seconds = time.monotonic() - started_s
        output.seek(0)
        if process.returncode:
            raise EndpointError(f"{command[0]} failed:\n{output.read(2000)}")
        return Usage(seconds, peak_kib / 1024, output.read())


if __name__ == "__main__":
    sys.exit(main())
