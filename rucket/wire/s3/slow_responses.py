"""Answers that take long: white space comes until they are there.

::

    10 s without an answer ──> 200, the XML declaration
    every 10 s             ──> a space
    done, or failed        ──> the document, then spaces up to the announced length

A client or proxy that hears nothing gives up after a minute or so, and the client asks once more
beside itself. The status has been sent when the work fails: so an error's document may follow a
200, where SDKs look for it. Source: S3 API Reference, CopyObject, UploadPartCopy and
CompleteMultipartUpload.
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
"""Of each such answer; HTTP wants to know it before the document does."""

_DOCUMENT_SIZE_BYTES_MAX: Final = 32 * 1024
_DECLARATION: Final = DECLARATION.encode()


async def answer_in_time(
    tasks: Tasks, work: Coroutine[Any, Any, S3Response], silence_s_max: float
) -> S3Response:
    """The answer that `work` comes to, if it doesn't take long, or one that begins before it.

    Args:
        work: makes answers of errors, too. It ends when the client has left.
        silence_s_max: how long a client is to hear nothing.
    """
    answer = _ComingAnswer(tasks, work)
    try:
        if await answer.comes_within(silence_s_max):
            return answer.response
    except BaseException:
        answer.cancel()
        raise
    headers = [("content-type", "application/xml"), ("content-length", str(SIZE_BYTES))]
    return S3Response(headers=headers, body=_pieces(answer, silence_s_max))


class _ComingAnswer:
    """Work that runs by itself, and can be waited for again and again."""

    def __init__(self, tasks: Tasks, work: Coroutine[Any, Any, S3Response]) -> None:
        self._tasks = tasks
        self._responses: list[S3Response] = []
        self._ended: Promise[None] = tasks.promise()
        self._task = tasks.spawn(self._run(work), "answer slowly")

    @property
    def response(self) -> S3Response:
        """The answer, once it has come."""
        return self._responses[0]

    async def comes_within(self, seconds: float) -> bool:
        """Whether the answer is there, at the latest after so long."""
        if not self._task.done():
            self._ended = self._tasks.promise()  # the one before may have been cancelled
            try:
                await self._tasks.within(seconds, self._ended)
            except TimeoutError:
                return False
        if not self._responses:
            await self._task  # which raises why there won't be one
        return True

    def cancel(self) -> None:
        """Ends the work, as the client has left."""
        self._task.cancel()

    async def _run(self, work: Coroutine[Any, Any, S3Response]) -> None:
        try:
            self._responses.append(await work)
        finally:
            self._ended.set_result(None)


async def _pieces(answer: _ComingAnswer, silence_s_max: float) -> AsyncIterator[bytes]:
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
