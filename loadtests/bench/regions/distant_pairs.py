"""Runs two sites that reach each other only through `long_link`. Clients have no delay."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from loadtests.bench.clients.store import Store
from loadtests.bench.regions.long_link import FAR
from loadtests.bench.regions.pair import RegionPair
from loadtests.bench.servers.deployment import LOOPBACK, Deployment
from loadtests.bench.servers.minio import Minio, enable_site_replication
from loadtests.bench.servers.rucket import REGIONS, Rucket, Settings

FIRST_GEO_PORT = 9400
"""Every port is free in the private network, and the nodes choose higher ports for themselves."""


@dataclass(frozen=True, slots=True)
class Sites:
    """The first site's deployment and bucket, and the bucket that receives the data."""

    sender: Deployment
    source: Store
    target: Store
    receiver: Deployment | None = None


@contextmanager
def rucket_regions(
    folder: Path, program: Path | None, node_count: int = 1, first_port: int = FIRST_GEO_PORT
) -> Iterator[Sites]:
    """Run two replicating regions with default settings."""
    ports = count(first_port)
    geo_ports = [[next(ports) for _ in range(node_count)] for _ in REGIONS]
    addresses = [
        f"{region}={far}:{port}"
        for region, far, own_ports in zip(REGIONS, FAR, geo_ports, strict=True)
        for port in own_ports
    ]
    settings: Settings = {"geo": {"regions": addresses, "secret": secrets.token_hex(32)}}
    key, regions = secrets.token_hex(20), []
    for region, own_ports in zip(REGIONS, geo_ports, strict=True):
        rucket = Rucket(
            folder, node_count, program=program, settings=settings, region=region, secret_key=key
        )
        for server, port in zip(rucket.servers, own_ports, strict=True):
            server.environment = {**server.environment, "RUCKET__GEO__BIND": f"{LOOPBACK}:{port}"}
        regions.append(rucket)
    with regions[0] as first, regions[1] as second:
        yield Sites(first, *RegionPair(first, second).stores, receiver=second)


@contextmanager
def minio_sites(folder: Path, minio: Path, mc: Path) -> Iterator[Sites]:
    """Run two MinIO servers with site replication."""
    with (
        Minio(folder, program=minio) as first,
        Minio(folder, program=minio, secret_key=first.endpoint.secret_key) as second,
    ):
        enable_site_replication(mc, (first, second), FAR)
        yield Sites(first, *RegionPair(first, second).stores)


@contextmanager
def replicated_buckets(folder: Path, program: Path | None) -> Iterator[Sites]:
    """Run two independent servers, with a replication rule from the first server's bucket."""
    with Rucket(folder, program=program) as remote:
        target = {"name": "far", **_remote_settings(remote)}
        settings: Settings = {"replication": {"targets": [target]}}
        with Rucket(folder, program=program, settings=settings) as local:
            for store in (local.store, remote.store):
                store.s3().put_bucket_versioning(
                    Bucket=store.bucket, VersioningConfiguration={"Status": "Enabled"}
                )
            destination = f"arn:aws:s3:far::{remote.store.bucket}"
            local.store.s3().put_bucket_replication(
                Bucket=local.store.bucket,
                ReplicationConfiguration={
                    "Role": "benchmark",
                    "Rules": [
                        {"Prefix": "", "Status": "Enabled", "Destination": {"Bucket": destination}}
                    ],
                },
            )
            yield Sites(local, local.store, remote.store)


@contextmanager
def backup_sites(folder: Path, program: Path | None) -> Iterator[Sites]:
    """Run a server whose settings name a second server as the remote store for backups."""
    with Rucket(folder, program=program) as remote:
        settings: Settings = {"backup": _remote_settings(remote)}
        with Rucket(folder, program=program, settings=settings) as local:
            yield Sites(local, local.store, remote.store)


def _remote_settings(remote: Rucket) -> dict[str, str]:
    endpoint = remote.endpoint
    return {
        "url": f"http://{FAR[1]}:{endpoint.port}",
        "access_key": endpoint.access_key,
        "secret_key": endpoint.secret_key,
    }
