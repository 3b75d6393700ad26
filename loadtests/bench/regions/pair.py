"""Runs two local instances of an object store as replicating regions for a benchmark."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from botocore.exceptions import ClientError

from loadtests.bench.clients.store import Store
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.minio import Minio, enable_site_replication
from loadtests.bench.servers.rucket import Rucket, metric_total, rucket_regions

BUCKET_TIMEOUT_S = 30.0
# Without this header, a MinIO site proxies reads of unreplicated objects to the other site.
MINIO_READ_HEADERS = {"x-minio-source-proxy-request": "false"}


@dataclass(frozen=True, slots=True)
class Backlog:
    """The replication backlog that a region reports for the other region.

    Attributes:
        lag_s: The age of the oldest unreplicated change.
    """

    record_count: int
    lag_s: float


class RegionPair:
    """Two running regions. Creates a bucket, and waits until both regions have it.

    Attributes:
        stores: The shared bucket in each region, in the order of `regions`.
        read_headers: Request headers that make a region serve only its local data.
    """

    def __init__(self, first: Deployment, second: Deployment) -> None:
        self.name = first.endpoint.name
        self.regions = first, second
        self.stores = first.store, Store(second.endpoint, bucket=first.store.bucket)
        self.read_headers = MINIO_READ_HEADERS if isinstance(first, Minio) else {}
        second.wait_until(self._is_bucket_shared, "replicate a bucket", BUCKET_TIMEOUT_S)

    def kill(self, number: int) -> None:
        """Kill all processes of a region at once."""
        self.regions[number].servers[0].kill()

    def backlog(self) -> Backlog | None:
        """Return what the first region has yet to send, if it reports that."""
        first, second = self.regions
        metrics = first.metrics() if isinstance(first, Rucket) else ""
        return read_backlog(metrics, second.endpoint.region)

    def _is_bucket_shared(self) -> bool:
        with suppress(ClientError):
            self.stores[1].s3().head_bucket(Bucket=self.stores[1].bucket)
            return True
        return False


def read_backlog(metrics: str, region: str) -> Backlog | None:
    """Parse the source region's metrics to find the backlog waiting to be sent to `region`."""
    count, lag_s = (
        metric_total(metrics, f'rucket_replication_{name}{{region="{region}"}}')
        for name in ("backlog_records", "lag_seconds")
    )
    return None if count is None or lag_s is None else Backlog(int(count), lag_s)


@contextmanager
def rucket_pair(folder: Path, name: str, program: Path | None = None) -> Iterator[RegionPair]:
    """Run two Rucket regions with default settings until the context exits."""
    first, second = rucket_regions(folder, name, program)
    with first, second:
        yield RegionPair(first, second)


@contextmanager
def minio_pair(folder: Path, minio: Path, mc: Path) -> Iterator[RegionPair]:
    """Run two MinIO sites until the context exits."""
    with (
        Minio(folder, program=minio) as first,
        Minio(folder, program=minio, secret_key=first.endpoint.secret_key) as second,
    ):
        enable_site_replication(mc, (first, second))
        yield RegionPair(first, second)
