"""Defines the benchmarks that the performance page shows or lists."""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

PUBLISHED = ("single", "random-reads", "throughput", "disks", "sdk")
"""The sections that have tables on the page. The other sections only print their tables."""

_SINGLE = "^16 clients (PUT|GET [0-9]+ KiB|GET 1 MiB|DELETE|mixed|LIST (1000 keys|50 folders))"
_CLUSTER = "^16 clients (PUT|GET 1 )"
_ROUNDS = "--rounds 5 --seconds 0.7 --warm-up 0.3 --warm-up-once --warm-up-passes 3"
_QUICK_ROUNDS = "--rounds 1 --seconds 0.1 --warm-up 0.02 --warm-up-passes 0"
_DISKS = "loadtests.bench.disks"
_FEW_OBJECTS = "--mib 256 --settle 15 --warm-up-once"
_MEDIUM_OBJECTS = f"{_FEW_OBJECTS} --layouts 3x4 --sizes medium"
_QUICK_DISKS = f"{_QUICK_ROUNDS} --layouts 1x4 --mib 64 --settle 1"


@dataclass(frozen=True, slots=True)
class Section:
    """A benchmark with the arguments that make its runs comparable.

    Attributes:
        arguments: The benchmark's command line, without the executables and directories.
        quick_arguments: Overrides that make the run as short as possible, to test the setup.
        programs: The names of the flags that pass other executables to the benchmark.
    """

    name: str
    module: str
    arguments: str
    quick_arguments: str
    programs: tuple[str, ...] = ()

    def program_arguments(self, programs: Mapping[str, Path]) -> list[str]:
        """Return the flags for the executables that are available."""
        found = {name: programs[name] for name in self.programs if name in programs}
        if {"mc", "rclone"} & set(self.programs) and len(found) < len(self.programs):
            return []  # These comparisons need both MinIO and the client.
        return [word for name, path in found.items() for word in (f"--{name}", str(path))]

    def command(self, programs: Mapping[str, Path], *, is_quick: bool) -> list[str]:
        """Return the arguments for the Python interpreter."""
        words = shlex.split(f"{self.arguments} {self.quick_arguments if is_quick else ''}")
        return ["-m", self.module, *words, *self.program_arguments(programs)]


SECTIONS = (
    Section(
        "single",
        "loadtests.bench",
        f"{_ROUNDS} --listed 2000 --deleted 1200 --only '{_SINGLE}'",
        f"{_QUICK_ROUNDS} --listed 1000 --deleted 50",
        ("minio", "garage", "baseline"),
    ),
    Section(
        "random-reads",
        "loadtests.bench",
        "--rounds 5 --seconds 1 --warm-up 1 --warm-up-once --random-reads 200000 --resident "
        "--only random",
        f"{_QUICK_ROUNDS} --random-reads 200",
        ("garage", "baseline"),
    ),
    Section(
        "throughput",
        "loadtests.bench.cluster",
        f"--only throughput --no-single-node {_ROUNDS} --workloads '{_CLUSTER}'",
        _QUICK_ROUNDS,
        ("minio", "garage", "baseline"),
    ),
    Section(
        "coded",
        "loadtests.bench.coded",
        "--warm-up-once",
        f"{_QUICK_ROUNDS} --stream-mib 32 --idle-seconds 1",
        ("minio", "baseline"),
    ),
    Section(
        "rebuild",
        "loadtests.bench.rebuild",
        "--mib 2048",
        "--rounds 1 --mib 256 --object-mib 4 --calm 1 --seconds 3",
        ("minio", "baseline"),
    ),
    Section("disks", _DISKS, f"{_FEW_OBJECTS} --sizes large", _QUICK_DISKS, ("minio", "baseline")),
    Section("sdk", "loadtests.bench.sdk", "", "--rounds 1 --mib 16", ("minio", "baseline")),
    Section("small-replicas", _DISKS, _MEDIUM_OBJECTS, _QUICK_DISKS, ("minio", "baseline")),
    Section(
        "small-fragments",
        _DISKS,
        f"{_MEDIUM_OBJECTS} --fragments-from-kib 256",
        _QUICK_DISKS,
        ("minio", "baseline"),
    ),
    Section(
        "hard-disks",
        _DISKS,
        "--hard-disks --layouts 1x4 --mib 512 --settle 5",
        f"{_QUICK_ROUNDS} --mib 256",
        ("minio", "mc"),
    ),
    Section("failover", "loadtests.bench.cluster", "--only deaths --deaths 3", "--deaths 1"),
    Section(
        "scaling",
        "loadtests.bench.growth",
        "--nodes 3 5 7 --cores 0.16 --seconds 10",
        "--nodes 3 4 --cores 0.3 --seconds 1",
    ),
    Section("aged", "tests.benchmarks.aged", "", "--objects 20000"),
    Section("cold-index", "tests.benchmarks.cold_index", "", "--rounds 1 --seconds 1"),
    Section(
        "database",
        "loadtests.bench.database",
        "--only throughput writer",
        f"{_QUICK_ROUNDS} --nodes 4",
        ("postgres",),
    ),
    Section(
        "database-size", "loadtests.bench.database", "--only size", "--objects 1000", ("postgres",)
    ),
    Section(
        "database-latency",
        "loadtests.bench.database",
        "--only latency",
        f"{_QUICK_ROUNDS} --objects 2000",
        ("postgres",),
    ),
    Section("overload", "loadtests.bench.overload", "", "--seconds 2", ("minio", "mc")),
    Section(
        "import",
        "loadtests.bench.imports",
        "",
        "--rounds 1 --small 50 --large 1 --listed 100 --versions 100",
        ("minio", "rclone"),
    ),
    Section(
        "regions",
        "loadtests.bench.regions",
        "--seconds 4 --deaths 2 --calm 2 --away-objects 200 --patience 15",
        "--rates 50 --seconds 1 --deaths 1 --calm 1 --away-objects 8",
        ("minio", "mc"),
    ),
    Section(
        "distance",
        "loadtests.bench.regions.distance",
        "--only regions backlog",
        "--divide 100 --round-trip-ms 10",
        ("minio", "mc"),
    ),
    Section(
        "distant-transfers",
        "loadtests.bench.regions.distance",
        "--only clusters buckets backups restores",
        "--only backups --divide 100 --round-trip-ms 10",
    ),
)
