"""The guarantee checker's clients and an SDK, which all use one endpoint without interruption."""

from __future__ import annotations

import asyncio
import random
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.histories.regions.calls import Kind
from rucket_platform.histories.regions.workload.bucket import Bucket
from rucket_platform.histories.regions.workload.client import Client
from rucket_platform.histories.regions.workload.documents import WRITE_HEADER, s3

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable

    from mypy_boto3_s3 import S3Client

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.sites import Sites

_BUCKET: Final = "chaos-endpoint"
_SHARED_KEYS: Final = ("a", "b")
_CONTENDER_COUNT: Final = 3
_PAUSE_S_MAX: Final = 0.1
_METADATA_NAME: Final = WRITE_HEADER.removeprefix("x-amz-meta-")


class EndpointClients:
    """Some clients contend for a few keys. The others write new keys, and read them back.

    Args:
        sites: Sends the requests for its first region to the endpoint, once each.
        sdk: A client of the endpoint with default retries.
    """

    def __init__(self, sites: Sites, sdk: S3Client, seed: int) -> None:
        self._client = Client(sites)
        self._bucket = Bucket(self._client, _BUCKET)
        self._region = sites.regions[0]
        self._sdk = sdk
        self._random = random.Random(seed)
        self._journal: list[str] = []
        self._bulk_keys: list[str] = []
        self.history = self._client.history

    async def set_up(self) -> None:
        """Create the bucket."""
        await self._client.administer(self._region, "CreateBucket", s3("PUT", f"/{_BUCKET}"))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Send requests during the block. Their connections stay open afterwards."""
        is_over = asyncio.Event()

        async def repeat(step: Callable[[], Awaitable[None]]) -> None:
            while not is_over.is_set():
                await step()
                await asyncio.sleep(self._random.uniform(0.0, _PAUSE_S_MAX))

        steps = (*[self._contend] * _CONTENDER_COUNT, self._append, self._use_sdk)
        clients = asyncio.gather(*map(repeat, steps))
        try:
            yield
        finally:
            is_over.set()
            await clients

    async def cause_backlog(self, count: int) -> None:
        """Upload large objects, which the clients then read from time to time."""
        for number in range(count):
            size_bytes = self._client.sites.bulk_size_bytes
            await self._bucket.put(self._region, f"bulk-{number}", size_bytes=size_bytes)
            self._bulk_keys.append(f"bulk-{number}")

    async def inspect(self, sites: Sites) -> None:
        """Read every key in every region. `sites` must reach the regions directly."""
        client = Client(sites)
        client.history = self.history
        keys = {call.item for call in self.history.calls if call.item}
        for region in sites.regions:
            for key in sorted(keys):
                await Bucket(client, _BUCKET).get(region, key)

    async def _contend(self) -> None:
        bucket, region, key = self._bucket, self._region, self._random.choice(_SHARED_KEYS)
        match self._random.choice(("put", "lock", "delete")):
            case "put":
                await bucket.put(region, key, size_bytes=self._random.choice((0, 5000)))
            case "lock":
                await bucket.put_if(region, key, None)
            case _:
                await bucket.delete(region, key)
        await bucket.get(region, key)

    async def _append(self) -> None:
        self._journal.append(f"journal-{len(self._journal)}")
        await self._bucket.put(self._region, self._journal[-1])
        for keys in (self._journal[-2:], self._journal, self._bulk_keys):
            if keys:
                await self._bucket.get(self._region, self._random.choice(keys))

    async def _use_sdk(self) -> None:
        value = self._client.new_value()
        write = self._bucket.call(Kind.WRITE, "SdkPutObject", self._region, f"sdk-{value}")
        read = self._bucket.call(Kind.READ, "SdkGetObject", self._region, write.item, "NoSuchKey")
        write.value = value

        def put() -> None:
            body, metadata = f"{value}\n".encode(), {_METADATA_NAME: value}
            self._sdk.put_object(Bucket=_BUCKET, Key=write.item, Body=body, Metadata=metadata)

        def get() -> None:
            body = self._sdk.get_object(Bucket=_BUCKET, Key=read.item)["Body"].read()
            read.found = read.body = body.decode().strip()

        await self._record(write, put)
        await self._record(read, get)

    async def _record(self, call: Call, request: Callable[[], None]) -> None:
        self.history.calls.append(call)
        call.started_s = self._client.sites.now_s()
        try:
            await asyncio.to_thread(request)
            call.status = HTTPStatus.OK.value
        except ClientError as error:
            call.status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            call.code = error.response["Error"]["Code"]
        except BotoCoreError as error:
            call.code = type(error).__name__
        call.ended_s = self._client.sites.now_s()
