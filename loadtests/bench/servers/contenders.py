"""Starts Rucket and the stores that a benchmark's options name, with syncs turned on."""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from loadtests.bench.program import BASELINE
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.garage import Garage
from loadtests.bench.servers.minio import PARITY_COUNT, Minio
from loadtests.bench.servers.on_disks import Layout, MinioOnDisks, OnDisks, RucketOnDisks
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.servers.seaweedfs import SeaweedFs


@contextmanager
def contenders(
    options: argparse.Namespace, folder: Path, node_count: int = 1
) -> Iterator[list[Deployment]]:
    """Yield single servers or clusters, with Rucket first. SeaweedFS has no cluster here."""
    stores: list[Deployment] = [Rucket(folder, node_count)]
    if options.baseline:
        stores.append(Rucket(folder, node_count, name=BASELINE, program=options.baseline))
    if options.minio:
        minio_count = 1 if node_count == 1 else max(node_count, 2 * PARITY_COUNT)
        stores.append(Minio(folder, minio_count, program=options.minio))
    if options.garage:
        stores.append(Garage(folder, node_count, program=options.garage))
    if options.weed and node_count == 1:
        stores.append(SeaweedFs(folder, program=options.weed, syncs=True))
    with ExitStack() as stack:
        yield [stack.enter_context(store) for store in stores]


@contextmanager
def contenders_on_disks(
    options: argparse.Namespace, folder: Path, layout: Layout, *, uses_tls: bool = False
) -> Iterator[list[OnDisks]]:
    """Yield Rucket, the baseline and MinIO, each on its own directories with its default parity."""

    def disks(name: str) -> list[list[Path]]:
        nodes = layout.directories(folder / name)
        for disk in (each for node in nodes for each in node):
            disk.mkdir(parents=True)
        return nodes

    programs = {"Rucket": None} | ({BASELINE: options.baseline} if options.baseline else {})
    stores: list[OnDisks] = [
        RucketOnDisks(folder, disks(name), name=name, program=program, uses_tls=uses_tls)
        for name, program in programs.items()
    ]
    if options.minio:
        minio = MinioOnDisks(folder, disks("MinIO"), program=options.minio, uses_tls=uses_tls)
        stores.append(minio)
    with ExitStack() as stack:
        yield [stack.enter_context(store) for store in stores]
