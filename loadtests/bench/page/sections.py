"""Defines the benchmark and the tables for each section of the performance page."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.page import tables

SINGLE_WORKLOADS = (
    "^16 clients (PUT|GET [0-9]+ KiB|GET 1 MiB|DELETE|mixed|LIST (1000 keys|50 folders))"
)
CLUSTER_WORKLOADS = "^16 clients (PUT|GET 1 )|^256 clients (PUT|GET) 1 KiB"
_ROUNDS = "--rounds 3 --seconds 1 --warm-up 0.2"
_QUICK_ROUNDS = "--rounds 1 --seconds 0.2 --warm-up 0.05"


@dataclass(frozen=True, slots=True)
class Section:
    """A benchmark whose results fill one generated block of the page.

    Attributes:
        arguments: The benchmark's command line, without the executables and directories.
        quick_arguments: Overrides that make the run as short as possible, to test the setup.
        programs: The names of the flags that pass other stores' executables to the benchmark.
        result_file: The JSON file that the benchmark writes into its report directory.
        render: Converts the contents of `result_file` to Markdown.
    """

    name: str
    module: str
    arguments: str
    quick_arguments: str
    programs: tuple[str, ...]
    result_file: str
    render: Callable[[bytes], str]

    def program_arguments(self, programs: Mapping[str, Path | None]) -> list[str]:
        """Return the flags for the executables that are available."""
        found = {name: programs[name] for name in self.programs if programs[name] is not None}
        if "mc" in self.programs and len(found) < len(self.programs):
            return []  # MinIO's site replication needs both the server and the client.
        return [word for name, path in found.items() for word in (f"--{name}", str(path))]


SECTIONS = (
    Section(
        name="single",
        module="loadtests.bench",
        arguments=f"{_ROUNDS} --listed 2000 --deleted 1200 --only '{SINGLE_WORKLOADS}'",
        quick_arguments=f"{_QUICK_ROUNDS} --only '^16 clients (PUT 64|GET 1 K|LIST 50)'",
        programs=("minio", "garage"),
        result_file="bench.json",
        render=tables.single_server,
    ),
    Section(
        name="throughput",
        module="loadtests.bench.cluster",
        arguments=f"--only throughput --no-single-node {_ROUNDS} --workloads '{CLUSTER_WORKLOADS}'",
        quick_arguments=f"{_QUICK_ROUNDS} --workloads '^16 clients PUT 1 M|^256 clients PUT 1 K'",
        programs=("minio", "garage", "baseline"),
        result_file="cluster.json",
        render=tables.cluster_throughput,
    ),
    Section(
        name="failover",
        module="loadtests.bench.cluster",
        arguments="--only deaths --deaths 3",
        quick_arguments="--deaths 1",
        programs=(),
        result_file="cluster.json",
        render=tables.failover,
    ),
    Section(
        name="repair",
        module="loadtests.bench.cluster",
        arguments="--only losses --repair-mib 96 --calm 4",
        quick_arguments="--repair-mib 16 --calm 2",
        programs=(),
        result_file="cluster.json",
        render=tables.repair,
    ),
    Section(
        name="cost",
        module="loadtests.bench.request_budget",
        arguments="--requests 12",
        quick_arguments="--requests 2",
        programs=(),
        result_file="budget.json",
        render=tables.cost_per_request,
    ),
    Section(
        name="scaling",
        module="loadtests.bench.growth",
        arguments="--nodes 3 5 7 --cores 0.16 --seconds 2",
        quick_arguments="--nodes 3 4 --cores 0.3 --seconds 1",
        programs=(),
        result_file="growth.json",
        render=tables.scaling,
    ),
    Section(
        name="regions",
        module="loadtests.bench.regions",
        arguments="--seconds 4 --deaths 2 --calm 2 --away-objects 200 --patience 15",
        quick_arguments="--rates 50 --seconds 1 --deaths 1 --calm 1 --away-objects 8",
        programs=("minio", "mc"),
        result_file="regions.json",
        render=tables.regions,
    ),
)
