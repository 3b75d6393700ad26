"""A client that writes and reads objects while a deployment changes."""

import hashlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from threading import Event

from botocore.exceptions import BotoCoreError, ClientError
from mypy_boto3_s3 import S3Client

_SIZES = (100, 20_000, 100_000)
_PAUSE_S = 0.2


@dataclass
class Load:
    """What a client has done.

    Attributes:
        keys: The objects whose upload was acknowledged.
        failovers: Requests that one node failed and another node served.
        failures: The errors of the requests that every node failed.
    """

    keys: list[str] = field(default_factory=list)
    requests: int = 0
    failovers: int = 0
    failures: list[str] = field(default_factory=list)


def body_of(key: str) -> bytes:
    """The content of an object. Small objects live in the metadata, and larger ones in blobs."""
    digest = hashlib.shake_128(key.encode())
    return digest.digest(_SIZES[digest.digest(1)[0] % len(_SIZES)])


def unreadable(client: S3Client, bucket: str, keys: Sequence[str]) -> list[str]:
    """The keys that the client cannot read with the right content."""
    return [key for key in keys if not _is_readable(client, bucket, key)]


@contextmanager
def under_load(clients: Sequence[S3Client], bucket: str, prefix: str) -> Iterator[Load]:
    """Upload objects and read earlier ones during the block, using the nodes in rotation."""
    load, is_over = Load(), Event()

    def send(number: int, key: str, *, is_write: bool) -> bool:
        load.requests += 1
        errors = []
        for step in range(len(clients)):
            client = clients[(number + step) % len(clients)]
            try:
                if is_write:
                    client.put_object(Bucket=bucket, Key=key, Body=body_of(key))
                else:
                    assert client.get_object(Bucket=bucket, Key=key)["Body"].read() == body_of(key)
            except (BotoCoreError, ClientError) as error:
                errors.append(str(error))
            else:
                load.failovers += bool(errors)
                return True
        load.failures.append(f"{key}: {errors}")
        return False

    def run() -> None:
        for number in count():
            if send(number, f"{prefix}/{number}", is_write=True):
                load.keys.append(f"{prefix}/{number}")
                send(number + 1, load.keys[len(load.keys) // 2], is_write=False)
            if is_over.wait(_PAUSE_S):
                return

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield load
        finally:
            is_over.set()
        running.result()


def _is_readable(client: S3Client, bucket: str, key: str) -> bool:
    try:
        return client.get_object(Bucket=bucket, Key=key)["Body"].read() == body_of(key)
    except BotoCoreError, ClientError:
        return False
