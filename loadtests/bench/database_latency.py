"""Measures requests to a large bucket whose metadata database is some milliseconds away."""

import math
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from awscrt.checksums import crc32c  # type: ignore[import-untyped]

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.clients.http_load import Request
from loadtests.bench.program import log
from loadtests.bench.reporting.figures import summarize_samples
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.runner import Rounds, run_rounds
from loadtests.bench.servers.postgres import RucketOnPostgres
from loadtests.bench.workloads.basic_workloads import GetObjects, PutObjects, Workload
from rucket_platform.clients.listings import pages_of
from rucket_platform.reports.content import Cell, Verdict

FOLDER_COUNT = 1000
VERSION_COUNT = 300
FOLDERS_OF_VERSIONS = "ListObjectVersions, 300 folders"
DELETED_VERSIONS = "DeleteObjects, 300 versions of one key"
STATEMENTS_MAX = {FOLDERS_OF_VERSIONS: 30, DELETED_VERSIONS: 40}

_BUCKET = "large"
_TEMPLATE_KEY = "template"
_OBJECTS_TABLE = "05"
_CHECKSUMS_SIZE_BYTES = 8
_REPETITIONS = 15
_IDLE_S = 2.0
_IDLE_PERIOD_COUNT = 4
_PSQL_TIMEOUT_S = 600.0


class _Cost(NamedTuple):
    elapsed_s: float
    statements: float


def measure_latency(
    folder: Path, postgres: Path, node_count: int, object_count: int, delay_s: float, rounds: Rounds
) -> Result:
    """Fill a bucket in bulk, and measure single requests and the rate of small requests."""
    # The loaded rows bypass the bucket's counters, which the scrubber would report.
    settings = {"storage.scrub": {"enabled": False}}
    with RucketOnPostgres(
        folder, node_count, postgres, relay_delay_s=delay_s, settings=settings
    ) as cluster:
        _load(cluster, object_count)
        costs = _Requests(cluster).measure_all()
        workloads: list[Workload] = [PutObjects(1024), GetObjects(1024)]
        alone, _ = summarize_samples(run_rounds([cluster], workloads, rounds))
        with _open_snapshot(cluster):
            beside, _ = summarize_samples(run_rounds([cluster], workloads, rounds))
    requests: list[dict[str, Cell]] = [
        {"Request": name, "ms": each.elapsed_s * 1000, "Statements": round(each.statements)}
        for name, each in costs.items()
    ]
    rates: list[dict[str, Cell]] = [
        {
            "Workload": first.workload,
            "Requests/s": first.per_second,
            "With a snapshot open": second.per_second,
        }
        for first, second in zip(alone, beside, strict=True)
    ]
    missed = [name for name, limit in STATEMENTS_MAX.items() if costs[name].statements > limit]
    title = f"{object_count:,} objects and {delay_s * 1000:g} ms of database latency"
    verdict = Verdict(not missed, f"Too many statements: {'; '.join(missed) or 'no request'}.")
    return Result(title, [table_of(title, requests), table_of("Small requests", rates)], verdict)


def _key(number: int) -> str:
    return f"d/{number % FOLDER_COUNT:04d}/{number // FOLDER_COUNT:08d}"


def _sql(cluster: RucketOnPostgres, script: str) -> str:
    done = subprocess.run(
        cluster.psql_command(),
        input=script,
        capture_output=True,
        text=True,
        check=False,
        timeout=_PSQL_TIMEOUT_S,
    )
    if done.returncode:
        raise EndpointError(f"psql failed: {done.stderr.strip()}")
    return done.stdout


def _load(cluster: RucketOnPostgres, count: int) -> None:
    """Copy the row of an inline object. The manual's on-disk format describes the columns."""
    log(f"loading {count:,} objects")
    s3 = cluster.store.s3()
    s3.create_bucket(Bucket=_BUCKET)
    s3.put_bucket_versioning(Bucket=_BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=_BUCKET, Key=_TEMPLATE_KEY, Body=bytes(64))
    query = (
        "SELECT encode(k, 'hex'), encode(v, 'hex'), encode(a, 'hex') FROM rucket_rows "
        f"WHERE encode(k, 'hex') LIKE '{_OBJECTS_TABLE}%{_TEMPLATE_KEY.encode().hex()}'"
    )
    stored_key, stored, attachment = map(bytes.fromhex, _sql(cluster, query).strip().split("|"))
    prefix, value = stored_key.removesuffix(_TEMPLATE_KEY.encode()), stored[:-_CHECKSUMS_SIZE_BYTES]
    keys = sorted(map(_key, range(count)))
    lines = "".join(f"{key}\t{crc32c(prefix + key.encode() + value):08x}\n" for key in keys)
    _sql(
        cluster,
        "CREATE TEMPORARY TABLE loaded (key text, checksum text);\n"
        f"COPY loaded FROM STDIN;\n{lines}\\.\n"
        f"INSERT INTO rucket_rows SELECT decode('{prefix.hex()}', 'hex') || key::bytea, "
        f"decode('{value.hex()}' || checksum || '{crc32c(attachment):08x}', 'hex'), "
        f"decode('{attachment.hex()}', 'hex') FROM loaded;\n"
        "VACUUM ANALYZE rucket_rows;\nCHECKPOINT;\n",
    )


@contextmanager
def _open_snapshot(cluster: RucketOnPostgres) -> Iterator[None]:
    """Hold a snapshot, as a backup does."""
    pipe = subprocess.PIPE
    with subprocess.Popen(cluster.psql_command(), stdin=pipe, stdout=pipe, text=True) as psql:
        assert psql.stdin is not None, "the input is a pipe"
        assert psql.stdout is not None, "the output is a pipe"
        psql.stdin.write("BEGIN ISOLATION LEVEL REPEATABLE READ;\nSELECT id FROM rucket_head;\n")
        psql.stdin.flush()
        if not psql.stdout.readline():
            raise EndpointError("psql could not open a snapshot of the metadata database")
        yield


class _Requests:
    """Sends one request at a time, and subtracts the statements of an idle cluster."""

    def __init__(self, cluster: RucketOnPostgres) -> None:
        assert cluster.relay is not None, "the database is behind a relay"
        self._store, self._relay = cluster.store, cluster.relay
        self._idle_per_s = 0.0
        # Work that follows the start would raise the estimate, and hide a request's statements.
        idle = [self._cost(partial(time.sleep, _IDLE_S)) for _ in range(_IDLE_PERIOD_COUNT)]
        self._idle_per_s = min(each.statements / each.elapsed_s for each in idle)

    def measure_all(self) -> dict[str, _Cost]:
        folders = {"prefix": "d/", "delimiter": "/", "max-keys": str(VERSION_COUNT)}
        keys = [_key(number) for number in range(_REPETITIONS)]
        puts = self._store.put_requests("new", range(_REPETITIONS), 1024, bucket=_BUCKET)
        return {
            "GetObject": self._median([self._get(f"/{key}", {}) for key in keys]),
            "PutObject": self._median(puts),
            "ListObjectsV2, 1,000 keys": self._listing({"list-type": "2"}),
            "ListObjectsV2, 300 folders": self._listing({"list-type": "2", **folders}),
            "ListObjectVersions, 1,000 keys": self._listing({"versions": ""}),
            FOLDERS_OF_VERSIONS: self._listing({"versions": "", **folders}),
            DELETED_VERSIONS: self._deletion(),
        }

    def _get(self, path: str, query: dict[str, str]) -> Request:
        return Request("GET", self._store.signer().head("GET", f"/{_BUCKET}{path}", query=query))

    def _listing(self, query: dict[str, str]) -> _Cost:
        return self._median([self._get("", query)] * _REPETITIONS)

    def _deletion(self) -> _Cost:
        s3 = self._store.s3()
        self._store.send_all(
            self._store.put_requests("one", [0], 64, bucket=_BUCKET) * VERSION_COUNT
        )
        pages = pages_of(s3, "list_object_versions", Bucket=_BUCKET, Prefix="one/")
        versions = [each for page in pages for each in page.get("Versions", [])]
        return self._cost(
            lambda: s3.delete_objects(
                Bucket=_BUCKET,
                Delete={
                    "Objects": [
                        {"Key": it["Key"], "VersionId": it["VersionId"]} for it in versions
                    ],
                    "Quiet": True,
                },
            )
        )

    def _median(self, requests: Sequence[Request]) -> _Cost:
        costs = [self._cost(partial(self._store.send_all, [each], 1)) for each in requests]
        return _Cost(*map(statistics.median, zip(*costs, strict=True)))

    def _cost(self, work: Callable[[], object]) -> _Cost:
        before, started_s = self._relay.traffic(), time.monotonic()
        work()
        elapsed_s, used = time.monotonic() - started_s, self._relay.traffic() - before
        return _Cost(elapsed_s, used.statements - math.floor(self._idle_per_s * elapsed_s))
