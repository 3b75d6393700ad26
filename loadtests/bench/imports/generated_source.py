"""A read-only store that generates its versions, because filling a real store takes too long.

The bucket `versions-N` has N versions. Half of them belong to one key.
"""

import hashlib
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from aiohttp import web
from anyio.from_thread import start_blocking_portal

from loadtests.bench.servers.deployment import LOOPBACK

PAGE_SIZE = 1000
BODY = bytes(range(100))
ETAG = hashlib.md5(BODY).hexdigest()


@contextmanager
def generated_source() -> Iterator[str]:
    """Run the store in a thread, and provide its URL."""
    with (
        start_blocking_portal(backend_options={"use_uvloop": True}) as portal,
        portal.wrap_async_context_manager(_serve()) as url,
    ):
        yield url


@asynccontextmanager
async def _serve() -> AsyncIterator[str]:
    runner = web.ServerRunner(web.Server(_respond, access_log=None))
    await runner.setup()
    try:
        await web.TCPSite(runner, LOOPBACK, 0).start()
        yield f"http://{LOOPBACK}:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


async def _respond(request: web.BaseRequest) -> web.Response:
    query = request.query
    if list(query) == ["versionId"]:
        return web.Response(body=BODY, headers={"etag": ETAG})
    if "versions" not in query:
        return web.Response(status=501)
    count = int(request.path.rpartition("-")[2])
    start = int(query.get("version-id-marker", count)) + 1 if "key-marker" in query else 0
    end, shared = min(start + min(PAGE_SIZE, int(query["max-keys"])), count), count // 2
    if not query.get("prefix", "photos/").endswith("/"):  # A probe finds only the folder.
        end = start = count
    entries = "".join(
        f"<Version><Key>photos/{min(n, shared):032}</Key><VersionId>{n:036}</VersionId>"
        f"<IsLatest>{str(n <= shared).lower()}</IsLatest><ETag>{ETAG}</ETag>"
        f"<LastModified>2020-01-01T00:00:00Z</LastModified><Size>{len(BODY)}</Size></Version>"
        for n in range(start, end)
    )
    return web.Response(
        text=f"<ListVersionsResult>{entries}<IsTruncated>{str(end < count).lower()}</IsTruncated>"
        f"<NextKeyMarker>photos/{min(end - 1, shared):032}</NextKeyMarker>"
        f"<NextVersionIdMarker>{end - 1:036}</NextVersionIdMarker></ListVersionsResult>"
    )
