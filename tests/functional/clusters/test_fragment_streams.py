"""Erasure-coded downloads from six real servers."""

from __future__ import annotations

import random
import signal
import socket
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import psutil
import pytest

from tests.support.cluster import Cluster, blob_files_of
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
BUDGET_BYTES = 64 * MIB
READER_COUNT = 200
BYTES_PER_READER_MAX = 512 * 1024
OBJECT = {"Bucket": "streams", "Key": "large"}


@pytest.fixture(scope="module")
def data():
    return random.Random(1).randbytes(48 * MIB + 12345)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, data):
    created = Cluster(tmp_path_factory.mktemp("streams"), names=tuple("abcdef"))
    for server in created.servers.values():
        server.config["server"]["body_memory_bytes_max"] = BUDGET_BYTES
        server.config["storage"]["encryption"] = {"master_key": "1f" * 32}

    def is_erasure_coded():
        created.client("a").put_object(**OBJECT, Body=data)
        return all(blob_files_of(server, MIB) for server in created.servers.values())

    with ExitStack() as stack:
        created.start(stack)
        created.client("a").create_bucket(Bucket=OBJECT["Bucket"])
        wait_until(is_erasure_coded, "a fragment on every node")
        yield created


def gateway_bytes(cluster):
    return {
        name: psutil.Process(server.pids("gateway")[0]).memory_info().rss
        for name, server in cluster.servers.items()
    }


def download_s(client, data):
    started_s = time.perf_counter()
    is_correct = client.get_object(**OBJECT)["Body"].read() == data
    assert is_correct
    return time.perf_counter() - started_s


def test_200_slow_readers_stay_within_the_budget_and_starve_nobody(cluster, data, capsys):
    client, server = cluster.client("b"), cluster.servers["b"]
    path = client.generate_presigned_url("get_object", OBJECT).removeprefix(server.endpoint)
    alone_s = min(download_s(client, data) for _ in range(3))
    before, samples, step = gateway_bytes(cluster), [], 32 * 1024

    with ExitStack() as stack:
        connections = [HTTPConnection(*server.address, timeout=60) for _ in range(READER_COUNT)]
        for connection in connections:
            stack.enter_context(closing(connection)).connect()
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * step)
            connection.request("GET", path)
        responses = [stack.enter_context(each.getresponse()) for each in connections]
        times_s = []
        for offset in range(0, 8 * step, step):
            assert all(each.read(step) == data[offset : offset + step] for each in responses)
            times_s.append(download_s(client, data))
            samples.append(gateway_bytes(cluster))
        client.put_object(**OBJECT | {"Key": "other"}, Body=data)
        is_complete = responses[-1].read() == data[8 * step :]

    growth = {name: max(each[name] for each in samples) - before[name] for name in before}
    with capsys.disabled():
        print("\nGateway growth in MiB:", {name: size // MIB for name, size in growth.items()})
        print(f"Download: {alone_s:.2f} s alone, {sorted(times_s)[4]:.2f} s beside slow readers")
    assert is_complete
    assert growth.pop("b") < BUDGET_BYTES + READER_COUNT * BYTES_PER_READER_MAX
    assert max(growth.values()) < BUDGET_BYTES


@pytest.mark.parametrize("options", [{}, {"ServerSideEncryption": "AES256"}])
def test_ranges_span_erasure_coded_and_replicated_parts(cluster, data, options):
    client, key = cluster.client("c"), OBJECT | {"Key": "parts"}
    upload = key | {"UploadId": client.create_multipart_upload(**key, **options)["UploadId"]}
    part_bytes, parts = 5 * MIB + 70_001, []
    body = data[: 2 * part_bytes + 50_000]
    for number, start in enumerate(range(0, len(body), part_bytes), 1):
        part = client.upload_part(
            **upload, PartNumber=number, Body=body[start : start + part_bytes]
        )
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    for start in (0, MIB // 4 - 9, part_bytes - 9, 2 * part_bytes - 30_000):
        for size_bytes in (1, 4096, 300_000, MIB, len(body)):
            found = client.get_object(**key, Range=f"bytes={start}-{start + size_bytes - 1}")
            is_correct = found["Body"].read() == body[start : start + size_bytes]
            assert is_correct, (start, size_bytes)


def test_a_download_survives_a_frozen_and_a_killed_gateway(cluster, data):
    body = cluster.client("a").get_object(**OBJECT)["Body"]
    frozen, killed = (psutil.Process(cluster.servers[name].pids("gateway")[0]) for name in "ef")
    start = body.read(MIB)

    frozen.send_signal(signal.SIGSTOP)
    killed.kill()
    try:
        is_correct = start + body.read() == data
    finally:
        frozen.send_signal(signal.SIGCONT)

    assert is_correct
