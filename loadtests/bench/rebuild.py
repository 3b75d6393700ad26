"""Measures how fast six nodes with 4+2 coding rebuild a replaced disk, with and without clients."""

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.cluster.clients import READ, ClusterUsers
from loadtests.bench.cluster.figures import p99_ms
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, rotated
from loadtests.bench.servers.deployment import Deployment, Server
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import FOLLOWER, UNENCRYPTED_BULK_DATA, Rucket
from loadtests.bench.units import MIB

NODE_COUNT = 6
DATA_COUNT = 4
OBJECT_COUNT_MIN = 16
POLL_INTERVAL_S = 0.05
TIMING_ERROR_MAX = 0.02
REBUILD_TIMEOUT_S = 1800.0
WARM_UP_S = 1.0

_HIGH_PRIORITY, _UNENCRYPTED = "Rucket, high priority", "Rucket, unencrypted"

Row = dict[str, str | float]


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The period after the first fragment reappeared. It excludes the start of the node."""

    started_s: float
    ended_s: float
    size_bytes: int
    cpu_s: float

    def cells(self) -> Row:
        """Return the figures for the report."""
        size_mib = self.size_bytes / MIB
        return {"Rebuilt MiB": size_mib, "MiB/s": size_mib / (self.ended_s - self.started_s)}


def fragment_files(server: Server, fragment_bytes: int) -> set[Path]:
    """Return a node's fragment files, which both stores pad with a few checksums.

    Both stores give a rebuilt file its old path, and only when the file is complete.
    """
    found = set()
    for folder, subfolders, names in os.walk(server.home / "data"):
        subfolders[:] = [each for each in subfolders if not each.startswith(".")]
        for name in names:
            is_fragment = name == "part.1" or name.startswith("b3")
            with suppress(FileNotFoundError):
                if is_fragment and Path(folder, name).stat().st_size > fragment_bytes:
                    found.add(Path(folder, name))
    return found


def evict_fragments(deployment: Deployment, fragment_bytes: int) -> None:
    """Remove all fragments from the page cache, because a real rebuild reads cold data."""
    for server in deployment.servers:
        for path in fragment_files(server, fragment_bytes):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def replace_disk(
    deployment: Deployment, number: int, fragment_bytes: int, duration_s_max: float
) -> Rebuild:
    """Restart a node with an empty disk, and watch its fragments reappear for a limited time.

    Raises:
        LoadError: The rebuild was too short to measure.
    """
    server = deployment.servers[number]
    missing = fragment_files(server, fragment_bytes)
    server.kill()
    server.lose_data()
    evict_fragments(deployment, fragment_bytes)
    server.launch()
    deployment.wait_until(lambda: any(map(Path.exists, missing)), "start to rebuild the disk")
    missing = {path for path in missing if not path.exists()}
    started_s, initial_count = time.monotonic(), len(missing)
    if not missing:
        raise LoadError(f"{deployment.endpoint.name} finished too soon to measure. Raise --mib.")
    cpu_before_s = deployment.processes.cpu_s()
    while missing and (elapsed_s := time.monotonic() - started_s) < duration_s_max:
        # Frequent scans would delay the clients, which run in this process.
        time.sleep(max(POLL_INTERVAL_S, elapsed_s * TIMING_ERROR_MAX))
        missing = {path for path in missing if not path.exists()}
    ended_s, size_bytes = time.monotonic(), (initial_count - len(missing)) * fragment_bytes
    return Rebuild(started_s, ended_s, size_bytes, deployment.processes.cpu_s() - cpu_before_s)


def measure_store(deployment: Deployment, options: argparse.Namespace) -> Iterator[Row]:
    """Fill a running store, and rebuild a disk first without and then with clients."""
    name, store, object_bytes = deployment.endpoint.name, deployment.store, options.object_mib * MIB
    count, fragment_bytes = options.mib // options.object_mib, object_bytes // DATA_COUNT

    def choose_node() -> int:
        deployment.wait_until(
            lambda: all(
                len(fragment_files(server, fragment_bytes)) == count and deployment.is_ready(number)
                for number, server in enumerate(deployment.servers)
            ),
            "store all fragments",
        )
        return deployment.find(FOLLOWER) if isinstance(deployment, Rucket) else NODE_COUNT - 1

    log(f"{name}: uploading {count} objects")
    store.seed("kept", count, object_bytes)
    if name != _HIGH_PRIORITY:  # The priority has no effect without clients.
        log(f"{name}: rebuilding without clients")
        rebuild = replace_disk(deployment, choose_node(), fragment_bytes, REBUILD_TIMEOUT_S)
        per_core = rebuild.size_bytes / MIB / max(rebuild.cpu_s, POLL_INTERVAL_S)
        yield {"Store": name, "Clients": 0, **rebuild.cells(), "MiB per CPU second": per_core}
    number = choose_node()
    store.read_back("kept", range(count), object_bytes)
    if name == _UNENCRYPTED:  # With clients, the governor sets the pace.
        return
    log(f"{name}: rebuilding with clients")
    with ClusterUsers(store, options.clients) as users:
        users.await_each(READ, time.monotonic())
        users.spread([each for each in range(NODE_COUNT) if each != number])
        users.await_each(READ, time.monotonic() + WARM_UP_S)
        started_s = time.monotonic()
        users.await_each(READ, started_s + options.calm)
        before = p99_ms(users.between(started_s, time.monotonic()))
        rebuild = replace_disk(deployment, number, fragment_bytes, options.seconds)
        users.await_each(READ, rebuild.ended_s)
    requests = users.between(rebuild.started_s, time.monotonic())
    if not all(each.is_done for each in requests):
        raise LoadError(f"{name} failed a client's request during the rebuild")
    row: Row = {"Store": name, "Clients": options.clients, **rebuild.cells()}
    for method, during_ms in p99_ms(requests).items():
        row |= {f"{method} p99 ms before": before[method], f"{method} p99 ms during": during_ms}
    yield row


def deployments(options: argparse.Namespace, folder: Path) -> Iterator[Callable[[], Deployment]]:
    """Yield the stores to compare. Their settings are the defaults, unless their names differ."""
    yield partial(Rucket, folder, NODE_COUNT, tls=options.tls)
    urgent = {"cluster": {"repair_priority": "high"}}
    yield partial(Rucket, folder, NODE_COUNT, name=_HIGH_PRIORITY, settings=urgent, tls=options.tls)
    if not options.tls:
        yield partial(Rucket, folder, NODE_COUNT, name=_UNENCRYPTED, settings=UNENCRYPTED_BULK_DATA)
    if options.baseline:
        yield partial(
            Rucket, folder, NODE_COUNT, name="Baseline", program=options.baseline, tls=options.tls
        )
    if options.minio:
        yield partial(Minio, folder, NODE_COUNT, program=options.minio, tls=options.tls)


def combine_rounds(rows: Sequence[Row]) -> Iterator[Row]:
    """Yield the medians and the range of the rates for each store and number of clients."""
    for store, clients in dict.fromkeys((row["Store"], row["Clients"]) for row in rows):
        rounds = [row for row in rows if (row["Store"], row["Clients"]) == (store, clients)]
        combined: Row = {"Store": store, "Clients": clients}
        for column in [each for each in rounds[0] if each not in combined]:
            values = [float(row[column]) for row in rounds if column in row]
            combined[column] = median(values)
            if column == "MiB/s":
                combined["Range"] = f"{min(values):.0f}..{max(values):.0f}"
        yield combined


def measure(options: argparse.Namespace, folder: Path) -> Result:
    """Measure one store after the other, in a different order in each round."""
    if options.mib < OBJECT_COUNT_MIN * options.object_mib:
        raise LoadError(f"--mib must be at least {OBJECT_COUNT_MIN} times --object-mib")
    require_free_space(folder, 2 * options.mib * MIB, "--mib")
    rows: list[Row] = []
    for round_index in range(options.rounds):
        for create in rotated(list(deployments(options, folder)), round_index):
            with create() as deployment:
                for row in measure_store(deployment, options):
                    log(f"{row['Store']}: {row['MiB/s']:.1f} MiB/s with {row['Clients']} clients")
                    rows.append(row)
    title = f"{options.mib:,} MiB in objects of {options.object_mib} MiB"
    title += ", with TLS everywhere" if options.tls else ". Only Rucket encrypts between nodes"
    return Result("Rebuilding a disk", [table_of(title, combine_rounds(rows))])


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark."""
    parser = Benchmark("loadtests.bench.rebuild", __doc__, ["minio", "baseline"])
    parser.add_count("--rounds", ROUNDS_MIN_PUBLISHED, "number of rounds")
    parser.add_count("--mib", 4096, "MiB of objects to store, of which each node holds a quarter")
    parser.add_count("--object-mib", 16, "size of each object in MiB")
    parser.add_count("--clients", 4, "clients that write and read small objects on the other nodes")
    parser.add_count("--calm", 8, "seconds for which the latency is measured before the loss")
    parser.add_count("--seconds", 20, "longest time for which a rebuild with clients is measured")
    parser.add_argument("--tls", action="store_true", help="use TLS for all clients and nodes")
    return parser.run(measure, arguments)


if __name__ == "__main__":
    sys.exit(main())
