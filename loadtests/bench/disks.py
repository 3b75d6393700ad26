"""Compares Rucket with MinIO on machines that have several disks.

A layout such as 3x4 means three nodes with four disks each. Both stores use their default parity.
The disks are directories, and the benchmark measures space, idle memory and request rates. With
--hard-disks, the disks are loop devices with the speed of a hard disk, and the benchmark measures
PUTs, cold GETs, a scrub and a rebuild.
"""

import argparse
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import starmap
from pathlib import Path

from loadtests.bench.clients.http_load import LoadError, Request
from loadtests.bench.clients.store import object_key
from loadtests.bench.hardware.hard_disks import HardDisk, hard_disks
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.figures import Ratio, summarize_samples
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.reporting.throughput import BASELINE, TIMES, format_ratio
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, Rounds, run_rounds
from loadtests.bench.servers.on_disks import MinioOnDisks, OnDisks, RucketOnDisks
from loadtests.bench.units import KIB, MIB, format_size
from loadtests.bench.workloads.basic_workloads import GetObjects, PutObjects
from rucket_platform.reports.content import Cell, Table, Text, Verdict

ROUNDS = Rounds(ROUNDS_MIN_PUBLISHED, 2.5, 1)
SMALL_BYTES, MEDIUM_BYTES, LARGE_BYTES = KIB, 256 * KIB, 16 * MIB
SIZES = {"small": SMALL_BYTES, "medium": MEDIUM_BYTES, "large": LARGE_BYTES}
LARGE_CONNECTION_COUNT = 4
HARD_DISK_RATIO_MIN = 0.8
SPACE_RATIO_MAX = 1.05
RATE_RATIOS_MIN = {SMALL_BYTES: 1.0, MEDIUM_BYTES: None, LARGE_BYTES: 0.7}
REBUILD_TIMEOUT_S = 3600.0

_DISK_BYTES_MIN = 4096 * MIB
_FRAGMENT_NAME = re.compile(r"part\.1|[0-9a-f]{32}")


@dataclass(frozen=True, slots=True)
class Layout:
    """The number of nodes, and the number of disks in each node."""

    node_count: int
    disk_count: int

    def __str__(self) -> str:
        return f"{self.node_count}x{self.disk_count}"

    def directories(self, folder: Path) -> list[list[Path]]:
        """Return the paths of each node's disks."""
        return [
            [folder / f"node{node}-disk{disk}" for disk in range(1, self.disk_count + 1)]
            for node in range(1, self.node_count + 1)
        ]


@dataclass(frozen=True, slots=True)
class Row:
    """A measurement of each store, and the target for Rucket's value divided by MinIO's.

    Attributes:
        rounds: The comparison with each other store, if the stores ran in alternating rounds.
    """

    name: str
    values: dict[str, float]
    ratio_min: float | None = None
    ratio_max: float | None = None
    rounds: Sequence[Ratio] = ()

    @property
    def ratio(self) -> float | None:
        """Rucket's value divided by MinIO's, if both were measured."""
        for each in self.rounds:
            if each.peer == "MinIO":
                return each.median
        return self.values["Rucket"] / self.values["MinIO"] if self.values.get("MinIO") else None

    @property
    def misses_target(self) -> bool:
        """Whether the ratio is known and is on the wrong side of the target."""
        ratio = self.ratio
        return ratio is not None and not (self.ratio_min or 0) <= ratio <= (self.ratio_max or ratio)

    def cells(self, heading: str) -> dict[str, Cell]:
        """Return the row of the report. `heading` names the first column."""
        target = f"≥ {self.ratio_min:g}" if self.ratio_min else ""
        target = f"≤ {self.ratio_max:g}" if self.ratio_max else target
        cells: dict[str, Cell] = {heading: self.name, **self.values}
        if self.ratio is not None:
            cells |= {"Rucket ÷ MinIO": self.ratio, "Target": target}
        for each in self.rounds:
            cells[f"Rucket ÷ {each.peer}"] = format_ratio(each.median, each.low, each.high)
            cells[f"CPU time ÷ {each.peer}"] = each.cpu_median
        return cells

    def published_cells(self, heading: str) -> dict[str, Cell]:
        """Return the row of the performance page, which shows neither targets nor the baseline."""
        values = {name: value for name, value in self.values.items() if name != BASELINE}
        ratio = self.cells(heading).get("Rucket ÷ MinIO")
        return {heading: self.name, **values, f"{TIMES} MinIO": ratio}


def parse_layouts(text: str) -> list[Layout]:
    """Parse a list such as ``1x4,3x4``."""
    layouts = []
    for word in text.split(","):
        found = re.fullmatch(r"([13-9])x([1-9]|1[0-6])", word)
        if found is None or int(found[1]) * int(found[2]) < 4:
            raise argparse.ArgumentTypeError(
                f"{word!r} is not a layout. Use NODESxDISKS with 1 or 3 to 9 nodes, up to 16 disks "
                "per node, and at least 4 disks in total, such as 1x4 or 3x4"
            )
        layouts.append(Layout(int(found[1]), int(found[2])))
    return layouts


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.disks", __doc__, ["minio", "mc", "baseline"])
    ROUNDS.add_arguments(parser)
    parser.add_argument(
        "--layouts", type=parse_layouts, default="1x4,1x8,3x4", help="default: %(default)s"
    )
    parser.add_argument("--hard-disks", action="store_true", help="use slow disks (needs root)")
    parser.add_count("--mib", 1024, "MiB of objects to store for each object size")
    parser.add_count("--settle", 30, "seconds for which a store may settle before a measurement")
    parser.add_count("--fragments-from-kib", None, "Rucket's cluster.fragments_from_bytes in KiB")
    parser.add_argument(
        "--sizes",
        nargs="+",
        choices=SIZES,
        default=list(SIZES),
        help="1 KiB, 256 KiB, and 8 or 16 MiB. Not used with --hard-disks (default: all)",
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    if options.hard_disks and options.minio and not options.mc:
        raise LoadError("--hard-disks needs --mc, which starts MinIO's scrub")
    if options.mib * MIB < LARGE_CONNECTION_COUNT * LARGE_BYTES:
        raise LoadError(f"--mib must be at least {LARGE_CONNECTION_COUNT * LARGE_BYTES // MIB}")
    require_free_space(folder, 16 * options.mib * MIB, "--mib")
    blocks: list[Table | Text] = []
    missed, published = [], []
    for layout in options.layouts:
        log(f"layout {layout}")
        home = folder / str(layout)
        home.mkdir()
        if options.hard_disks:
            rows, speed = _on_hard_disks(layout, options, home)
            blocks.append(Text(speed))
        else:
            rows = _on_directories(layout, options, home)
        shutil.rmtree(home)
        failed = [row.misses_target for row in rows]
        title = f"Layout {layout}"
        blocks.append(table_of(title, (row.cells(title) for row in rows), failed))
        published.append(table_of(title, (row.published_cells(title) for row in rows)))
        missed += [f"{layout} {row.name}" for row in rows if row.misses_target]
    sentence = f"Missed targets: {'; '.join(missed)}." if missed else "All targets are met."
    verdict = (
        Verdict(not missed, sentence) if options.minio else Verdict(None, "MinIO did not run.")
    )
    return Result(
        "Hard disks" if options.hard_disks else "Several disks", blocks, verdict, published
    )


def _store(
    name: str,
    options: argparse.Namespace,
    folder: Path,
    disks: Sequence[Sequence[Path]],
    prefix: Sequence[str] = (),
) -> OnDisks:
    if name == "MinIO":
        return MinioOnDisks(folder, disks, prefix, program=options.minio, mc=options.mc)
    kib = options.fragments_from_kib
    variables = {"RUCKET__CLUSTER__FRAGMENTS_FROM_BYTES": str(kib * KIB)} if kib else {}
    program = options.baseline if name == BASELINE else None
    return RucketOnDisks(folder, disks, prefix, variables, name=name, program=program)


def _names(options: argparse.Namespace) -> list[str]:
    return ["Rucket", *(name for name in (BASELINE, "MinIO") if getattr(options, name.lower()))]


def _files(directories: Sequence[Path]) -> Iterator[tuple[Path, os.stat_result]]:
    """Yield the files and directories that exist throughout the scan."""
    for directory in directories:
        for folder, subfolders, names in os.walk(directory):
            for name in (*subfolders, *names):
                with suppress(FileNotFoundError):
                    yield Path(folder, name), Path(folder, name).lstat()


def used_bytes(path: Path, status: os.stat_result) -> int:
    """Return the allocated bytes of a file or directory, without a large file's unwritten end.

    Rucket preallocates a few segments and log files, which later writes fill. That space does not
    grow with the number of objects, but it would dominate a short run.
    """
    allocated_bytes = 512 * status.st_blocks
    if status.st_size < LARGE_BYTES:  # Every file of an object is smaller.
        return allocated_bytes
    try:
        return min(allocated_bytes, len(path.read_bytes().rstrip(b"\0")))
    except FileNotFoundError:
        return 0


# --- Directories
def _on_directories(layout: Layout, options: argparse.Namespace, folder: Path) -> list[Row]:
    with ExitStack() as stack:
        stores = []
        for name in _names(options):
            disks = layout.directories(folder / name)
            for disk in (each for node in disks for each in node):
                disk.mkdir(parents=True)
            stores.append(stack.enter_context(_store(name, options, folder, disks)))
        rows = list(_space_rows(stores, options))
        if "large" in options.sizes:
            memory = {each.store.name: each.processes.pss_bytes() / MIB for each in stores}
            ratio_max = 1 if layout == Layout(1, 4) else None
            rows.append(Row("Memory after the uploads, MiB", memory, ratio_max=ratio_max))
        for size_bytes in (SIZES[name] for name in options.sizes):
            ratio_min = RATE_RATIOS_MIN[size_bytes]
            workloads: list[PutObjects | GetObjects] = [
                PutObjects(size_bytes),
                GetObjects(size_bytes),
            ]
            if size_bytes == LARGE_BYTES:
                workloads = [
                    PutObjects(size_bytes, connection_count=LARGE_CONNECTION_COUNT),
                    GetObjects(size_bytes, "GET", LARGE_CONNECTION_COUNT, 224 * MIB),
                ]
            rows += [_rate_row(stores, each, options, ratio_min) for each in workloads]
    return rows


def _space_rows(stores: Sequence[OnDisks], options: argparse.Namespace) -> Iterator[Row]:
    """Yield the growth of the used blocks on all disks, for each byte that is stored."""

    def upload(prefix: str, count: int, size_bytes: int) -> list[int]:
        for each in stores:
            each.store.seed(prefix, count, size_bytes)
        time.sleep(options.settle)
        return [sum(starmap(used_bytes, _files(each.disks))) for each in stores]

    # The first objects make a store create its own files and directories.
    before = upload("warm", 64, MEDIUM_BYTES)
    for name, size_bytes in (("large", 8 * MIB), ("medium", MEDIUM_BYTES)):
        if name not in options.sizes:
            continue
        log(f"space for objects of {format_size(size_bytes)}")
        count = options.mib * MIB // size_bytes
        after = upload(f"space/{size_bytes}", count, size_bytes)
        factors = {
            each.store.name: (new - old) / (count * size_bytes)
            for each, old, new in zip(stores, before, after, strict=True)
        }
        is_coded = size_bytes >= (options.fragments_from_kib or 1024) * KIB
        title = f"Space per byte, {format_size(size_bytes)} objects"
        yield Row(title, factors, ratio_max=SPACE_RATIO_MAX if is_coded else None)
        before = after


def _rate_row(
    stores: Sequence[OnDisks],
    workload: PutObjects | GetObjects,
    options: argparse.Namespace,
    ratio_min: float | None,
) -> Row:
    summaries, ratios = summarize_samples(
        run_rounds(stores, [workload], ROUNDS.overridden(options))
    )
    is_large = workload.size_bytes >= MIB
    rates = {row.store: row.mib_per_second if is_large else row.per_second for row in summaries}
    return Row(
        f"{workload.name}, {'MiB/s' if is_large else 'per s'}", rates, ratio_min, rounds=ratios
    )


# --- Hard disks
def _on_hard_disks(
    layout: Layout, options: argparse.Namespace, folder: Path
) -> tuple[list[Row], str]:
    """Measure one store after the other. Also returns a sentence about the disks' speed."""
    paths, values = layout.directories(folder), dict[str, dict[str, float]]()
    size_bytes = max(_DISK_BYTES_MIN, 8 * options.mib * MIB)
    with hard_disks([each for node in paths for each in node], size_bytes) as disks:
        operations, bytes_per_s = disks[0].probe()
        for name in _names(options):
            with _store(name, options, folder, paths, disks[0].group.command_prefix) as deployment:
                for row, value in _hard_disk_rates(deployment, disks[-1], options):
                    log(f"{name}: {row}: {value:.1f}")
                    values.setdefault(row, {})[name] = value
            for disk in disks:
                disk.replace()
    speed = (
        f"A disk of layout {layout} served {operations:.0f} small reads per second, and "
        f"{bytes_per_s / 1e6:.0f} MB/s sequentially."
    )
    return [Row(name, each, HARD_DISK_RATIO_MIN) for name, each in values.items()], speed


def _hard_disk_rates(
    deployment: OnDisks, last_disk: HardDisk, options: argparse.Namespace
) -> Iterator[tuple[str, float]]:
    store, stored_mib = deployment.store, 0.0
    time.sleep(options.settle)  # A new cluster stores replicas until it has agreed on its layout.
    # Medium objects need far more operations per byte.
    for size_bytes, share, connection_count in (
        (LARGE_BYTES, 1, LARGE_CONNECTION_COUNT),
        (MEDIUM_BYTES, 8, 16),
    ):
        prefix, size = f"kept/{size_bytes}", format_size(size_bytes)
        numbers = range(options.mib * MIB // share // size_bytes)
        mib = len(numbers) * size_bytes / MIB
        puts = store.put_requests(prefix, numbers, size_bytes)
        yield f"PUT {size}, MiB/s", mib / store.send_all(puts, connection_count)
        _evict(deployment, options.settle)
        signer = store.signer()
        heads = (signer.head("GET", store.path(object_key(prefix, each))) for each in numbers)
        gets = [Request("GET", head, expected_size=size_bytes) for head in heads]
        yield f"Cold GET {size}, MiB/s", mib / store.send_all(gets, connection_count)
        stored_mib += mib
    _evict(deployment, 0)
    yield "Scrub, MiB of objects per s", stored_mib / deployment.scrub()
    yield "Rebuild, MiB/s to the new disk", _rebuild(deployment, last_disk)
    store.read_back(f"kept/{LARGE_BYTES}", range(options.mib * MIB // LARGE_BYTES), LARGE_BYTES)
    small = _rate_row([deployment], PutObjects(SMALL_BYTES), options, None)
    yield f"PUT {format_size(SMALL_BYTES)}, per s", small.values[store.name]


def _evict(deployment: OnDisks, settle_s: float) -> None:
    """Remove the contents of all files from the page cache. Directories stay cached."""
    time.sleep(settle_s)
    for path, _ in _files(deployment.disks):
        with suppress(FileNotFoundError):
            if path.is_file():
                with path.open("rb") as file:
                    os.fdatasync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _fragment_bytes(disk: HardDisk) -> int:
    """Return the size of the complete fragments of large objects on a disk.

    MinIO builds a fragment in a hidden directory, and Rucket builds it without a name. Whole
    replicas do not count, because they may return to another disk.
    """
    return sum(
        found.st_size
        for path, found in _files([disk.directory])
        if _FRAGMENT_NAME.fullmatch(path.name)
        and MIB < found.st_size < LARGE_BYTES
        and not path.relative_to(disk.directory).parts[0].startswith(".")
    )


def _rebuild(deployment: OnDisks, disk: HardDisk) -> float:
    """Replace a disk of the last node, and return the MiB/s after the first fragment is back."""
    server, total_bytes = deployment.servers[-1], _fragment_bytes(disk)
    if not total_bytes:
        raise LoadError(f"{deployment.endpoint.name} stored no fragment on {disk.directory}")
    server.kill()
    disk.replace()
    _evict(deployment, 0)
    server.launch()
    deployment.wait_until(lambda: _fragment_bytes(disk) > 0, "start to rebuild the disk")
    started_s, initial_bytes = time.monotonic(), _fragment_bytes(disk)
    if initial_bytes >= total_bytes:
        raise LoadError(f"{deployment.endpoint.name} finished too soon to measure. Raise --mib.")
    deployment.wait_until(
        lambda: _fragment_bytes(disk) >= total_bytes, "rebuild the disk", REBUILD_TIMEOUT_S
    )
    rate = (total_bytes - initial_bytes) / MIB / (time.monotonic() - started_s)
    deployment.wait_until(lambda: deployment.is_ready(len(deployment.servers) - 1), "become ready")
    return rate


if __name__ == "__main__":
    sys.exit(main())
