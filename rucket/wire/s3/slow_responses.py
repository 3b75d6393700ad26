"""Sends keepalive bytes during a slow operation, so that the client does not time out.

::

                           the headers are predictable         otherwise
    no result after 10 s   200, headers, the XML declaration   200 and the start of a filler header
    every 10 s             a space                             a byte of the filler header
    success or failure     the document, padded with spaces    the real headers and the document

A client or proxy that receives nothing times out after about a minute, and the client then sends a
duplicate request. Because the status is sent early, an error document may follow a 200. SDKs expect
this. Source: S3 API Reference, CopyObject, UploadPartCopy and CompleteMultipartUpload.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.writer import DECLARATION

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
    from typing import Any

    from rucket.ports.tasks import Promise, Tasks

KEEPALIVE_INTERVAL_S: Final = 10.0
SIZE_BYTES: Final = 64 * 1024
"""The fixed size of a slow response. The size must be sent before the content is known."""

_DOCUMENT_SIZE_BYTES_MAX: Final = 32 * 1024
_DECLARATION: Final = DECLARATION.encode()


async def respond_with_keepalive(
    tasks: Tasks,
    work: Coroutine[Any, Any, S3Response],
    keepalive_interval_s: float,
    predict_headers: Callable[[], Awaitable[list[tuple[str, str]] | None]],
    keep_head_open: Callable[[], bool] | None,
) -> S3Response:
    """Returns the response of `work`, and keeps the connection busy while `work` runs.

    Args:
        work: produces the response, including for errors. It is cancelled if the client
            disconnects.
        keepalive_interval_s: the maximum time for which the client receives nothing.
        predict_headers: returns the headers that `work` will produce, or None if they are unknown.
        keep_head_open: see `rucket.ports.asgi.KEEP_HEAD_OPEN`.
    """
    response = _PendingResponse(tasks, work)
    try:
        if await response.wait_until_ready(keepalive_interval_s):
            return response.response
        predicted = await predict_headers()
        if predicted is None:
            return await _wait_with_header_keepalive(
                response, keepalive_interval_s, keep_head_open or (lambda: True)
            )
    except BaseException:
        response.cancel()
        raise
    headers = [("content-type", "application/xml"), ("content-length", str(SIZE_BYTES)), *predicted]
    return S3Response(headers=headers, body=_padded_body(response, keepalive_interval_s))


async def _wait_with_header_keepalive(
    response: _PendingResponse, keepalive_interval_s: float, keep_head_open: Callable[[], bool]
) -> S3Response:
    while keep_head_open():
        if await response.wait_until_ready(keepalive_interval_s):
            return S3Response(headers=response.response.headers, body=response.response.body)
    response.cancel()
    return S3Response()  # Sending it reports that the client has disconnected.


class _PendingResponse:
    """A background task whose response can be awaited repeatedly with a timeout."""

    def __init__(self, tasks: Tasks, work: Coroutine[Any, Any, S3Response]) -> None:
        self._tasks = tasks
        self._responses: list[S3Response] = []
        self._ended: Promise[None] = tasks.promise()
        self._task = tasks.spawn(self._run(work), "answer slowly")

    @property
    def response(self) -> S3Response:
        """The response, once it is ready."""
        return self._responses[0]

    async def wait_until_ready(self, seconds: float) -> bool:
        """Waits up to `seconds` and returns whether the response is ready."""
        if not self._task.done():
            self._ended = self._tasks.promise()  # the previous promise may have been cancelled
            try:
                await self._tasks.within(seconds, self._ended)
            except TimeoutError:
                return False
        if not self._responses:
            await self._task  # raises the task's exception
        return True

    def cancel(self) -> None:
        """Cancels the work because the client has disconnected."""
        self._task.cancel()

    async def _run(self, work: Coroutine[Any, Any, S3Response]) -> None:
        try:
            self._responses.append(await work)
        finally:
            self._ended.set_result(None)


async def _padded_body(
    response: _PendingResponse, keepalive_interval_s: float
) -> AsyncIterator[bytes]:
    try:
        yield _DECLARATION
        remaining_bytes = SIZE_BYTES - len(_DECLARATION)
        while not await response.wait_until_ready(keepalive_interval_s):
            if remaining_bytes > _DOCUMENT_SIZE_BYTES_MAX:
                yield b" "
                remaining_bytes -= 1
        document = response.response.body
        assert isinstance(document, bytes), "slow operations respond with a complete document"
        assert len(document) <= _DOCUMENT_SIZE_BYTES_MAX, (
            "the response of a slow operation exceeds the size limit"
        )
        yield document.removeprefix(_DECLARATION).ljust(remaining_bytes)
    finally:
        response.cancel()
