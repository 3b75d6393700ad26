"""Clients that write the same keys in all regions."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from rucket.ports.transport import ConnectionLostError
from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulation.bodies import make_body
from tests.simulation.product.world.servers import SOMEBODY_ELSE
from tests.simulation.s3_client import WRITE_ID_HEADER, S3Client, UnavailableError
from tests.simulation.world import CREDENTIALS

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Sequence

    from tests.simulation.http_exchange import HttpResponse
    from tests.simulation.product.conflicts.deployment import WitnessedServer

PLAIN, KEPT, PASSING, CLAIMED = "plain", "kept", "passing", "claimed"
"""A bucket without versions, one that has had them from the beginning, one that comes and goes, one
that comes and goes and has two owners."""

_KEYS = ("a", "a/b", "c")
_SIZES = (0, 100, 1500, 9000, 40_000)
_PAUSE_S_MAX = 0.5
_ROAMING_RATE = 0.2
_ROOT_SHARE = 0.75
_CORS = (
    "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    "<AllowedOrigin>http://{}</AllowedOrigin></CORSRule></CORSConfiguration>"
)
_PUBLIC_ACCESS_BLOCK = (
    "<PublicAccessBlockConfiguration><BlockPublicPolicy>{}</BlockPublicPolicy>"
    "</PublicAccessBlockConfiguration>"
)
_EXPECTED = {200, 204, 403, 404, 405, 409, 412}
"""Somebody else may always have been there first."""


def new_client(region: WitnessedServer, name: str, *, is_root: bool = True) -> S3Client:
    """A client of one region."""
    user = CREDENTIALS if is_root else SOMEBODY_ELSE
    return S3Client(
        SigningCredentials(user.access_key_id, user.secret_access_key, region=region.name),
        region.client_tasks,
        region.client_clock,
        region.pick_gateway,
        random=region.scheduler.random_stream(f"s3-client/{region.name}/{name}"),
        may_fail=lambda: False,
    )


class Writer:
    """One client, who is mostly in one region.

    Attributes:
        acknowledged: by region, the writes that were answered.
    """

    def __init__(self, name: str, regions: Sequence[WitnessedServer]) -> None:
        self.name = name
        self.counts: dict[str, int] = {}
        self.acknowledged: dict[str, set[str]] = {region.name: set() for region in regions}
        self._random: random.Random = regions[0].scheduler.random_stream(f"writer/{name}")
        self._regions = regions
        self._is_root = self._random.random() < _ROOT_SHARE
        self._clients = {
            region.name: new_client(region, name, is_root=self._is_root) for region in regions
        }
        self._home = self._random.choice(regions)
        self._here = self._home
        self._write_count = 0
        self._versions: list[tuple[str, str]] = []

    async def run(self, request_count: int) -> None:
        """Sends so many requests."""
        actions: tuple[tuple[int, Callable[[], Awaitable[None]]], ...] = (
            (16, self._put),
            (6, self._delete),
            (4, self._delete_version),
            (5, self._tag),
            (3, self._upload),
            (2, self._rename),
            (2, self._copy),
            (2, self._configure),
            (2, self._change_versioning),
            (2, self._make_bucket),
            (1, self._remove_bucket),
        )
        weights = [weight for weight, _ in actions]
        for _ in range(request_count):
            await self._home.client_tasks.sleep(self._random.random() * _PAUSE_S_MAX)
            roams = self._random.random() < _ROAMING_RATE
            self._here = self._random.choice(self._regions) if roams else self._home
            (_, act) = self._random.choices(actions, weights)[0]
            try:
                await act()
            except ConnectionLostError, TimeoutError, UnavailableError:
                self._count("no answer")

    def _count(self, what: str) -> None:
        self.counts[what] = self.counts.get(what, 0) + 1

    async def _send(
        self,
        method: str,
        path: str,
        query: str = "",
        headers: dict[str, str] | None = None,
        body: bytes = b"",
    ) -> HttpResponse:
        """The answer.

        Raises:
            UnavailableError: it says nothing.
        """
        client = self._clients[self._here.name]
        request, response = await client.send(method, path, query, headers, body)
        if response.status not in _EXPECTED:
            client.unknown(request, response)
            raise UnavailableError
        self._count(f"{method} {response.status}")
        return response

    def _bucket(self) -> str:
        if not self._is_root:
            return CLAIMED
        return self._random.choices((PLAIN, KEPT, PASSING, CLAIMED), (8, 8, 2, 1))[0]

    def _passing_bucket(self) -> str:
        return self._random.choice((PASSING, CLAIMED)) if self._is_root else CLAIMED

    def _place(self) -> str:
        return f"/{self._bucket()}/{self._random.choice(_KEYS)}"

    def _new_write_id(self) -> str:
        self._write_count += 1
        return f"{self.name}-{self._write_count}"

    def _written(self, path: str, write_id: str, response: HttpResponse) -> None:
        if response.status == 200:
            self.acknowledged[self._here.name].add(write_id)
            version_id = response.headers.get("x-amz-version-id")
            if version_id is not None:
                self._versions.append((path, version_id))

    async def _put(self) -> None:
        path, write_id = self._place(), self._new_write_id()
        body = make_body(write_id, self._random.choice(_SIZES))
        response = await self._send("PUT", path, "", {WRITE_ID_HEADER: write_id}, body)
        self._written(path, write_id, response)

    async def _upload(self) -> None:
        path, write_id = self._place(), self._new_write_id()
        headers = {WRITE_ID_HEADER: write_id}
        response = await self._send("POST", path, "uploads=", headers)
        if response.status != 200:
            return
        upload_id = response.body.partition(b"<UploadId>")[2].partition(b"</")[0].decode()
        query = f"partNumber=1&uploadId={quote(upload_id, safe='')}"
        body = make_body(write_id, self._random.choice(_SIZES[1:]))
        response = await self._send("PUT", path, query, {}, body)
        if response.status != 200:
            return
        part = f"<Part><PartNumber>1</PartNumber><ETag>{response.headers['etag']}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
        query = f"uploadId={quote(upload_id, safe='')}"
        response = await self._send("POST", path, query, {}, document)
        if b"<Error>" not in response.body:
            self._written(path, write_id, response)

    async def _copy(self) -> None:
        path, write_id = self._place(), self._new_write_id()
        headers = {
            WRITE_ID_HEADER: write_id,
            "x-amz-metadata-directive": "REPLACE",
            "x-amz-copy-source": self._place(),
        }
        response = await self._send("PUT", path, "", headers)
        if b"<Error>" not in response.body:
            self._written(path, write_id, response)

    async def _rename(self) -> None:
        source, key = self._random.sample(_KEYS, 2)
        headers = {"x-amz-rename-source": f"/{PLAIN}/{source}"}
        await self._send("PUT", f"/{PLAIN}/{key}", "renameObject=", headers)

    async def _delete(self) -> None:
        await self._send("DELETE", self._place())

    async def _delete_version(self) -> None:
        if self._versions:
            path, version_id = self._random.choice(self._versions)
            await self._send("DELETE", path, f"versionId={quote(version_id, safe='')}")

    async def _tag(self) -> None:
        path, query = self._place(), "tagging="
        if self._versions and self._random.random() < 0.5:
            path, version_id = self._random.choice(self._versions)
            query += f"&versionId={quote(version_id, safe='')}"
        value = self._random.randrange(1_000_000)
        tag = f"<Tag><Key>n</Key><Value>{value}</Value></Tag>"
        document = f"<Tagging><TagSet>{tag}</TagSet></Tagging>".encode()
        await self._send("PUT", path, query, {}, document)

    async def _configure(self) -> None:
        if self._random.random() < 0.4:
            block = _PUBLIC_ACCESS_BLOCK.format(self._random.choice(("true", "false"))).encode()
            await self._send("PUT", f"/{self._passing_bucket()}", "publicAccessBlock=", {}, block)
            return
        path = f"/{self._bucket()}"
        if self._random.random() < 0.3:
            await self._send("DELETE", path, "cors=")
            return
        document = _CORS.format(self._random.randrange(1000)).encode()
        await self._send("PUT", path, "cors=", {}, document)

    async def _change_versioning(self) -> None:
        status = self._random.choice(("Enabled", "Suspended"))
        document = (
            f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        ).encode()
        await self._send("PUT", f"/{KEPT}", "versioning=", {}, document)

    async def _make_bucket(self) -> None:
        await self._send("PUT", f"/{self._passing_bucket()}")

    async def _remove_bucket(self) -> None:
        await self._send("DELETE", f"/{self._passing_bucket()}")
