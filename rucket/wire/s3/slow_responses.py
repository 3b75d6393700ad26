"""Keeps slow responses alive by sending whitespace until the result is ready.

::

    no result after 10 s  ──> 200 and the XML declaration
    every 10 s            ──> a space
    success or failure    ──> the document, padded with spaces to the announced length

A client or proxy that receives nothing times out after about a minute, and the client then sends a
duplicate request. Because the status is sent early, an error document may follow a 200. SDKs expect
this. Source: S3 API Reference, CopyObject, UploadPartCopy and CompleteMultipartUpload.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.writer import DECLARATION

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Coroutine
    from typing import Any

    from rucket.ports.tasks import Promise, Tasks

SILENCE_S_MAX: Final = 10.0
SIZE_BYTES: Final = 64 * 1024
"""The fixed size of a slow response, which must be announced before the document is known."""

_DOCUMENT_SIZE_BYTES_MAX: Final = 32 * 1024
_DECLARATION: Final = DECLARATION.encode()


async def respond_with_keepalive(
    tasks: Tasks, work: Coroutine[Any, Any, S3Response], silence_s_max: float
) -> S3Response:
    """Returns the response of `work` if it finishes in time, or else a streaming keepalive
    response.

    Args:
        work: produces the response, including for errors. It is cancelled if the client
            disconnects.
        silence_s_max: the maximum time for which the client receives nothing.
    """
    answer = _PendingResponse(tasks, work)
    try:
        if await answer.comes_within(silence_s_max):
            return answer.response
    except BaseException:
        answer.cancel()
        raise
    headers = [("content-type", "application/xml"), ("content-length", str(SIZE_BYTES))]
    return S3Response(headers=headers, body=_pieces(answer, silence_s_max))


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

    async def comes_within(self, seconds: float) -> bool:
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


async def _pieces(answer: _PendingResponse, silence_s_max: float) -> AsyncIterator[bytes]:
    try:
        yield _DECLARATION
        left = SIZE_BYTES - len(_DECLARATION)
        while not await answer.comes_within(silence_s_max):
            if left > _DOCUMENT_SIZE_BYTES_MAX:
                yield b" "
                left -= 1
        document = answer.response.body
        assert isinstance(document, bytes), "such operations answer with documents"
        assert len(document) <= _DOCUMENT_SIZE_BYTES_MAX, "and short ones"
        yield document.removeprefix(_DECLARATION).ljust(left)
    finally:
        answer.cancel()
