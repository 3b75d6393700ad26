"""A device is emptied by a real server under load, taken out, and nobody misses anything."""

from __future__ import annotations

import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import pytest

from tests.support.clients import s3_client
from tests.support.forked_rucket import run_rucket
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

    from tests.support.toml_text import Toml

MIB = 1024 * 1024
WAIT_S = 120.0
CLIENT_COUNT = 3
PAUSE_S = 0.05  # clients that never pause load the tests, not the device
PACKED = {"segment_size_bytes": MIB, "blob_size_bytes_max": 100_000}


def _storage(*devices: dict[str, Toml]) -> dict[str, Toml]:
    return {"storage": {"devices": list(devices), "packed": dict(PACKED)}}


@dataclass
class _Worker:
    """One client with keys of its own, so that it knows what each of them holds."""

    number: int
    held: dict[str, bytes] = field(default_factory=dict)
    count: int = 0

    def put(self, client: S3Client) -> None:
        """Writes one, packed, a file of its own, or small enough for the record."""
        self.count += 1
        key = f"key-{self.number}-{self.count * 7 % 40}"
        size = (2_000, 20_000, 90_000, 300_000)[self.count % 4] + self.count
        body = (f"{key}-{self.count}-".encode() * (size // 8))[:size]
        client.put_object(Bucket="bucket", Key=key, Body=body)
        self.held[key] = body

    def check(self, client: S3Client, key: str) -> None:
        """What is there is what was written last."""
        found = client.get_object(Bucket="bucket", Key=key)["Body"].read()
        assert found == self.held[key], f"{key} isn't what was written"

    def work_until(self, client: S3Client, stop: threading.Event) -> None:
        """Overwrites, deletes and reads, and compares every byte."""
        while not stop.wait(PAUSE_S):
            self.put(client)
            keys = list(self.held)
            if self.count % 10 == 0:
                client.delete_object(Bucket="bucket", Key=keys[0])
                del self.held[keys.pop(0)]
            for key in keys[self.count % 5 :: 5]:
                self.check(client, key)


def _check_all(server: RucketProcess, workers: list[_Worker]) -> None:
    client = s3_client(server, ALICE)
    for worker in workers:
        for key in worker.held:
            worker.check(client, key)
    listed = client.list_objects_v2(Bucket="bucket")["Contents"]
    assert [item["Key"] for item in listed] == sorted(key for each in workers for key in each.held)


def _states(server: RucketProcess) -> dict[str, str]:
    """The state of each device, by its number."""
    found = {}
    for line in server.metrics().splitlines():
        if line.startswith("rucket_storage_device_state{") and line.endswith(" 1.0"):
            number = line.partition('device="')[2].partition('"')[0]
            found[number] = line.partition('state="')[2].partition('"')[0]
    return found


def _blob_files(device: Path) -> list[Path]:
    return [*device.glob("files/*/*"), *device.glob("foreign/*/*/*"), *device.glob("packed/?/*")]


@pytest.mark.slow
def test_a_device_is_emptied_under_load_and_taken_out(tmp_path: Path) -> None:
    """What was on it is served meanwhile, after it is gone, and after yet another is emptied; its
    number isn't given to the next device.
    """
    one, two, three = (tmp_path / name for name in ("one", "two", "three"))
    workers = [_Worker(number) for number in range(CLIENT_COUNT)]
    both = _storage({"path": str(one)}, {"path": str(two)})
    with RucketProcess(tmp_path / "server", both) as server:
        client = s3_client(server, ALICE)
        client.create_bucket(Bucket="bucket")
        for worker in workers:
            for _ in range(60):
                worker.put(client)
        assert _states(server) == {"1": "ok", "2": "ok"}
    assert len(_blob_files(one)) > 5

    _drain_under_load(tmp_path, workers, one, two)
    shutil.rmtree(one)
    with RucketProcess(tmp_path / "server", _storage({"path": str(two)})) as server:
        _check_all(server, workers)
        assert _states(server) == {"2": "ok"}
        assert "lost" not in server.log_tail(100)

    _drain_under_load(tmp_path, workers, two, three)
    again = _storage({"path": str(three)}, {"path": str(one)})  # a new disk, at the path of old
    with RucketProcess(tmp_path / "server", again) as server:
        _check_all(server, workers)
        assert _states(server) == {"3": "ok", "4": "ok"}
        server.stop()
        verified = run_rucket("verify", "-d", str(server.data_dir))
        assert verified.returncode == 0, verified.stdout


def _drain_under_load(root: Path, workers: list[_Worker], drained: Path, other: Path) -> None:
    storage = _storage({"path": str(drained), "draining": True}, {"path": str(other)})
    with RucketProcess(root / "server", storage) as server:
        stop = threading.Event()
        with ThreadPoolExecutor(CLIENT_COUNT) as pool:
            running = [
                pool.submit(worker.work_until, s3_client(server, ALICE), stop) for worker in workers
            ]
            until = time.perf_counter() + WAIT_S
            try:
                while "drained" not in _states(server).values():
                    assert time.perf_counter() < until, server.log_tail(50)
                    assert not any(future.done() for future in running)
                    time.sleep(0.1)
            finally:
                stop.set()
            for future in running:
                future.result()
        assert _blob_files(drained) == []
        assert "is empty: remove it from storage.devices" in server.log_tail(1000)
        _check_all(server, workers)
