"""Benchmark replication and backups over a link that delays, drops and paces real packets.

The benchmark runs in a network namespace of its own. Both sites, the link and the clients share
this machine's CPUs and disk.
"""

import argparse
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from functools import partial
from io import BytesIO
from itertools import count
from pathlib import Path
from typing import NamedTuple

from botocore.exceptions import ClientError

from loadtests.bench.clients.distinct_bodies import distinct_body
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store, object_key
from loadtests.bench.program import Benchmark, log
from loadtests.bench.regions import distant_pairs, request_costs
from loadtests.bench.regions.clients import ArrivalTracker
from loadtests.bench.regions.distant_pairs import FIRST_GEO_PORT, Sites
from loadtests.bench.regions.long_link import LinkShape, enter_private_network, long_link
from loadtests.bench.reporting.results import Result, combine, table_of
from loadtests.bench.reporting.throughput import BASELINE
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import MIB, format_size
from rucket_platform.clients.admin import AccessKeyPair
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Cell, Text
from rucket_platform.wait import poll

MODULE = "loadtests.bench.regions.distance"
KIB = 1024
POLL_INTERVAL_S = 0.1
LOSS_PERCENT = 0.01
SLOW_BITS_PER_S = 2e6
METHOD = (
    "Sixteen clients upload objects to one site without delay. A replication rate counts from the "
    "first PUT until the other site lists the last object. A backup or restore counts "
    "from the start of its command until the end. Each row has new servers. The revocation "
    "time runs from the deletion of an access key until the other region rejects that key, while "
    "the link has a backlog."
)


class Load(NamedTuple):
    """The objects of one measurement."""

    size_bytes: int
    object_count: int
    is_multipart: bool = False

    def __str__(self) -> str:
        return format_size(self.size_bytes) + (" in parts" if self.is_multipart else "")


SMALL, MEDIUM = Load(KIB, 3000), Load(256 * KIB, 800)
PHOTOS, LARGE = Load(2 * MIB, 100), Load(256 * MIB, 1)
SLOW_LINK_LOAD, BACKLOG = Load(9 * MIB, 1), Load(256 * KIB, 3000)

Opener = Callable[[], AbstractContextManager[Sites]]
Measure = Callable[[Sites, Load, argparse.Namespace], float]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All servers are stopped on exit."""
    words = sys.argv[1:] if arguments is None else arguments
    parser = Benchmark(MODULE, __doc__, ["minio", "mc", "baseline"])
    parser.set_defaults(report=Path("dist/distance"))
    parser.add_argument("--only", choices=_PARTS, nargs="+", help="run only these parts")
    parser.add_count("--round-trip-ms", 100, "round-trip time of the link")
    parser.add_count("--divide", 1, "divide the amount of data by this number")
    parser.add_count("--patience", 300, "seconds to wait for the objects of one measurement")
    options = parser.parse_args(words)
    if (options.minio is None) != (options.mc is None):
        parser.error("--minio and --mc must be used together, because mc sets up the replication")
    try:
        enter_private_network(MODULE, words)
    except EndpointError as error:
        log(str(error))
        return ExitCode.UNJUDGED
    return parser.run(_measure, words)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    parts = [_PARTS[name](options, folder) for name in options.only or _PARTS]
    result = combine("Replication and backups across distance", parts)
    return replace(result, blocks=[Text(METHOD), *result.blocks])


def _regions(options: argparse.Namespace, folder: Path) -> Result:
    stores: dict[str, Opener] = {"Rucket": partial(distant_pairs.rucket_regions, folder, None)}
    if options.baseline:
        stores[BASELINE] = partial(distant_pairs.rucket_regions, folder, options.baseline)
    if options.minio:
        stores["MinIO"] = partial(distant_pairs.minio_sites, folder, options.minio, options.mc)
    links = {
        LinkShape(options.round_trip_ms): (SMALL, MEDIUM, PHOTOS, LARGE),
        LinkShape(options.round_trip_ms, LOSS_PERCENT): (MEDIUM, PHOTOS),
    }
    rows: list[dict[str, Cell]] = []
    for shape, loads in links.items():
        rates = {
            name: _rates(name, opener, shape, loads, _replicate, options)
            for name, opener in stores.items()
        }
        for load in loads:
            row: dict[str, Cell] = {"Link": str(shape), "Size": str(load)}
            row |= {f"{name}, objects/s": rates[name][load] for name in stores}
            row["Rucket, MiB/s"] = rates["Rucket"][load] * load.size_bytes / MIB
            if options.minio:
                row["Rucket ÷ MinIO"] = rates["Rucket"][load] / rates["MinIO"][load]
            rows.append(row)
    return _result("Two regions across distance", rows)


def _delay(name: str, options: argparse.Namespace, folder: Path) -> Result:
    """Compare one kind of transfer on a link with and without delay."""
    title, opener, measure = _TRANSFERS[name]
    loads = [Load(16 * KIB, 1500), Load(2 * MIB, 128), LARGE._replace(is_multipart=True)]
    loads += [LARGE] if measure is _replicate else []  # A backup splits every object into pieces.
    near, far = LinkShape(0), LinkShape(options.round_trip_ms)
    rows: list[dict[str, Cell]] = []
    programs = {"Rucket": None} | ({BASELINE: options.baseline} if options.baseline else {})
    for store, program in programs.items():
        rates = [
            _rates(title, partial(opener, folder, program), shape, loads, measure, options)
            for shape in (near, far)
        ]
        rows += [
            {
                "Transfer": title,
                **({"Store": store} if options.baseline else {}),
                "Size": str(load),
                "MiB/s without delay": rates[0][load] * load.size_bytes / MIB,
                f"MiB/s at {far}": rates[1][load] * load.size_bytes / MIB,
                "Ratio": rates[1][load] / rates[0][load],
            }
            for load in loads
        ]
    return _result(title, rows)


def _backlog(options: argparse.Namespace, folder: Path) -> Result:
    """Measure the use of a slow link, and how long a revocation waits behind object data."""
    rows: list[dict[str, Cell]] = []
    for bits_per_s in (None, SLOW_BITS_PER_S):
        shape = LinkShape(options.round_trip_ms, bits_per_s=bits_per_s)
        log(f"Backlog: {shape}")
        with long_link(shape), distant_pairs.rucket_regions(folder, None) as sites:
            used_percent = None
            if bits_per_s:
                load = _divided(SLOW_LINK_LOAD, options)
                used_bits = 8 * load.size_bytes * load.object_count
                used_percent = 100 * used_bits / _replicate(sites, load, options) / bits_per_s
            revocation_s = _revoke(sites, _divided(BACKLOG, options), options)
        rows.append({"Link": str(shape), "Revocation, s": revocation_s, "Use, %": used_percent})
    return _result("Revocations and a slow link", rows)


def _requests(options: argparse.Namespace, folder: Path) -> Result:
    """Measure requests in alternating rounds, so that both releases meet the same conditions."""
    programs = {"Rucket": None} | ({BASELINE: options.baseline} if options.baseline else {})
    with long_link(LinkShape(options.round_trip_ms)), ExitStack() as stack:
        pairs = {
            name: stack.enter_context(
                distant_pairs.rucket_regions(folder, program, first_port=port)
            )
            for (name, program), port in zip(programs.items(), count(FIRST_GEO_PORT, 10))
        }
        log("Durations of requests")
        durations = request_costs.latencies(pairs, options.round_trip_ms)
        log("CPU time of plain requests")
        cpu = request_costs.cpu_times(pairs, max(1, request_costs.OBJECT_COUNT // options.divide))
    tables = table_of("Durations of requests", durations), table_of("CPU time in both regions", cpu)
    return Result("Requests in distant regions", tables)


def _result(title: str, rows: Sequence[dict[str, Cell]]) -> Result:
    return Result(title, [table_of(title, rows)])


def _rates(
    name: str,
    opener: Opener,
    shape: LinkShape,
    loads: Sequence[Load],
    measure: Measure,
    options: argparse.Namespace,
) -> dict[Load, float]:
    """Return the objects per second for each load."""
    rates = {}
    for load in loads:
        with long_link(shape), opener() as sites:
            log(f"{name}: {shape}, {load}")
            actual = _divided(load, options)
            share = actual.size_bytes / load.size_bytes
            rates[load] = share * actual.object_count / measure(sites, actual, options)
    return rates


def _divided(load: Load, options: argparse.Namespace) -> Load:
    if load.object_count == 1:
        return load._replace(size_bytes=max(1, load.size_bytes // options.divide))
    return load._replace(object_count=max(1, load.object_count // options.divide))


def _upload(store: Store, load: Load) -> tuple[str, float]:
    """Upload the objects, and return their prefix and the time of the first request."""
    prefix = store.new_prefix("far")
    if load.is_multipart:
        key = object_key(prefix, 0)
        body = distinct_body(key, load.size_bytes)
        file, started_s = BytesIO(body.data), time.monotonic()
        store.s3().upload_fileobj(file, store.bucket, key)
        return prefix, started_s
    requests = store.put_requests(
        prefix, range(load.object_count), load.size_bytes, signs_bodies=False
    )
    started_s = time.monotonic()
    store.send_all(requests)
    return prefix, started_s


def _wait(condition: Callable[[], bool], failure: str, options: argparse.Namespace) -> None:
    if not poll(condition, timeout_s=options.patience, pause_s_max=POLL_INTERVAL_S):
        raise LoadError(f"{failure} within {options.patience} s. Increase --patience")


def _replicate(sites: Sites, load: Load, options: argparse.Namespace) -> float:
    prefix, started_s = _upload(sites.source, load)
    arrivals = ArrivalTracker(sites.target, prefix)
    _wait(
        lambda: arrivals.check(load.object_count) == load.object_count,
        "the objects did not arrive",
        options,
    )
    elapsed_s = time.monotonic() - started_s
    sites.target.read_back(prefix, range(load.object_count), load.size_bytes)
    return elapsed_s


def _back_up(sites: Sites, load: Load, options: argparse.Namespace) -> float:
    prefix, _ = _upload(sites.source, load)
    return _run(sites.sender, "backup", f"s3://{sites.target.bucket}/{prefix}", options)


def _restore(sites: Sites, load: Load, options: argparse.Namespace) -> float:
    prefix, _ = _upload(sites.source, load)
    location, server = f"s3://{sites.target.bucket}/{prefix}", sites.sender.servers[0]
    _run(sites.sender, "backup", location, options)
    server.kill()
    server.lose_data()
    sites.sender.start(0)
    elapsed_s = _run(sites.sender, "restore", location, options)
    sites.source.read_back(prefix, range(load.object_count), load.size_bytes)
    return elapsed_s


def _run(rucket: Deployment, action: str, location: str, options: argparse.Namespace) -> float:
    """Run a backup or a restore, and return its duration in seconds."""
    program, _, *configuration = rucket.servers[0].command
    command, started_s = [program, action, location, *configuration], time.monotonic()
    try:
        subprocess.run(
            command, capture_output=True, text=True, timeout=options.patience, check=True
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        raise LoadError(f"the {action} failed: {error} {error.stderr!s}") from error
    return time.monotonic() - started_s


def _revoke(sites: Sites, backlog: Load, options: argparse.Namespace) -> float:
    assert isinstance(sites.sender, Rucket), "only Rucket has this admin API"
    admin, key = sites.sender.admin(), AccessKeyPair("LEAVERSACCESSKEY", "the-secret-of-a-leaver")
    admin.create_user("leaver", display_name=None, email=None)
    admin.create_access_key("leaver", key)
    endpoint = replace(
        sites.target.endpoint, access_key=key.access_key_id, secret_key=key.secret_access_key
    )
    client = Store(endpoint).s3()

    def is_accepted() -> bool:
        try:
            client.list_buckets()
        except ClientError as error:
            return error.response["Error"]["Code"] != "InvalidAccessKeyId"
        return True

    _wait(is_accepted, "the new key did not arrive", options)
    _upload(sites.source, backlog)
    started_s = time.monotonic()
    admin.delete_access_key("leaver", key.access_key_id)
    _wait(lambda: not is_accepted(), "the key was not revoked", options)
    return time.monotonic() - started_s


_TRANSFERS: dict[
    str, tuple[str, Callable[[Path, Path | None], AbstractContextManager[Sites]], Measure]
] = {
    "clusters": (
        "Two regions of three nodes",
        partial(distant_pairs.rucket_regions, node_count=3),
        _replicate,
    ),
    "buckets": ("Bucket replication", distant_pairs.replicated_buckets, _replicate),
    "backups": ("Remote backups", distant_pairs.backup_sites, _back_up),
    "restores": ("Restores from a remote backup", distant_pairs.backup_sites, _restore),
}
_PARTS: dict[str, Callable[[argparse.Namespace, Path], Result]] = {
    "regions": _regions,
    "backlog": _backlog,
    "requests": _requests,
    **{name: partial(_delay, name) for name in _TRANSFERS},
}

if __name__ == "__main__":
    sys.exit(main())
