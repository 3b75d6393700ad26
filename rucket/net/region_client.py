"""The way to another region, over HTTP with TLS: the `OtherRegion` port (`rucket.wire.regions`
answers).

A region may have several nodes. One is asked until it doesn't answer, then the next. How fast bytes
go there is limited over all calls.
"""

from __future__ import annotations

import ssl
import threading
from http import HTTPStatus
from string import punctuation
from typing import TYPE_CHECKING, Final, TypeVar
from urllib.parse import quote

from typing_extensions import override

from rucket.model.errors import RegionRefusesError, RegionUnreachableError
from rucket.model.region_messages import (
    FORWARDED_HEADER,
    FORWARDED_SCHEME_HEADER,
    FORWARDED_TRACE_HEADER,
    MESSAGE_SIZE_BYTES_MAX,
    PATH,
    Answer,
    Greeting,
    MalformedMessageError,
    UploadState,
    decode_message,
    encode_message,
    encode_piece,
)
from rucket.net.http_client import FAILURES
from rucket.observe.traces import TRACE_PARENT
from rucket.ports.regions import ForwardedAnswer, OtherRegion
from rucket.ports.spans import begin_span

if TYPE_CHECKING:
    import http.client
    from collections.abc import Callable, Sequence

    from rucket.model.region_messages import Batch, UploadRequest
    from rucket.net.http_client import HttpClient, Loan
    from rucket.ports.disk import Buffer
    from rucket.ports.regions import ForwardedRequest

CONNECT_S: Final = 5.0
ANSWER_S: Final = 60.0
"""Changes have to be made durable before the answer; a large piece takes longer to get there."""

_PIECE_SIZE_BYTES: Final = 512 * 1024
_OWN: Final = frozenset(
    {"connection", "content-length", "expect", "keep-alive", "te", "transfer-encoding", "upgrade"}
)
"""Headers of a request that are about its connection."""

_OF_CONNECTION: Final = frozenset(
    {
        *("connection", "date", "keep-alive", "server", "transfer-encoding"),
        *("x-amz-bucket-region", "x-amz-id-2", "x-amz-request-id"),
    }
)
"""Headers that every answer of this region gets anyway."""

T = TypeVar("T")


class RegionClient(OtherRegion):
    """The calls, from any thread.

    Args:
        nodes: of that region, who are shown a certificate of this one.
        wait_s: how long to wait before so many bytes are sent there.
    """

    def __init__(
        self, name: str, nodes: Sequence[HttpClient], wait_s: Callable[[int], float]
    ) -> None:
        self._name = name
        self._nodes = nodes
        self._first = 0
        self._wait_s = wait_s
        self._ended = threading.Event()

    @property
    @override
    def name(self) -> str:
        return self._name

    @override
    def greet(self, own_name: str) -> Greeting:
        return self._understood(self._ask("GET", f"?{own_name}"), Greeting)

    @override
    def tell(self, batch: Batch) -> Answer:
        answer = self._understood(self._ask("POST", "/changes", encode_message(batch)), Answer)
        if len(answer.results) != len(batch.changes):
            raise RegionRefusesError(f"region {self._name} answers another request")
        return answer

    @override
    def open_upload(self, request: UploadRequest) -> UploadState:
        data = self._ask("POST", "/uploads", encode_message(request))
        return self._understood(data, UploadState)

    @override
    def send_piece(self, name: str, upload_id: bytes, number: int, data: Buffer) -> None:
        self._ask("PUT", f"/uploads/{name}/{upload_id.hex()}/{number}", encode_piece(data))

    @override
    def forward(self, request: ForwardedRequest) -> ForwardedAnswer:
        headers = {name: value for name, value in request.headers.items() if name not in _OWN}
        headers |= {
            FORWARDED_HEADER: request.remote,
            FORWARDED_SCHEME_HEADER: request.scheme,
            "content-length": str(len(request.body)),
        }
        with begin_span("forward", **{"rucket.region": self._name}) as span:
            if TRACE_PARENT in span.headers:
                headers[FORWARDED_TRACE_HEADER] = span.headers[TRACE_PARENT]
            return self._forward(request, headers)

    def _forward(self, request: ForwardedRequest, headers: dict[str, str]) -> ForwardedAnswer:
        target = request.raw_path + (b"?" + request.raw_query if request.raw_query else b"")

        def forward(node: HttpClient) -> _Answer:
            loan = node.borrow(ANSWER_S)
            try:
                with loan.use() as connection:
                    connection.request(
                        request.method, quote(target, safe=punctuation), request.body, headers
                    )
                    answer = _Answer(loan, connection.getresponse())
            except BaseException:
                loan.end()
                raise
            if request.method == "HEAD":  # which has no body that anything would read
                answer.read()
                answer.close()
            return answer

        return self._first_answer(forward)

    def _first_answer(self, ask: Callable[[HttpClient], T]) -> T:
        """The answer of the first node that gives one."""
        reasons = []
        for place in (*range(self._first, len(self._nodes)), *range(self._first)):
            if self._ended.is_set():
                raise RegionUnreachableError(f"region {self._name} isn't asked any more")
            node = self._nodes[place]
            try:
                answer = ask(node)
            except FAILURES as error:
                self._refuse_foreign(node, error)
                reasons.append(f"{node.host_header}: {_cause(error)}")
            else:
                self._first = place
                return answer
        raise RegionUnreachableError(f"region {self._name} doesn't answer: {'; '.join(reasons)}")

    @override
    def close(self) -> None:
        self._ended.set()
        for node in self._nodes:
            node.close()

    def _understood(self, data: bytes, kind: type[T]) -> T:
        try:
            return decode_message(data, kind)
        except MalformedMessageError as error:
            raise RegionRefusesError(
                f"the answer of region {self._name} isn't understood ({error}): do both run the "
                "same version?"
            ) from error

    def _ask(self, method: str, path: str, body: bytes = b"") -> bytes:
        with begin_span("ask region", **{"rucket.region": self._name}) as span:
            if self._ended.wait(self._wait_s(len(body))):
                raise RegionUnreachableError(f"region {self._name} isn't asked any more")
            answer = self._first_answer(
                lambda node: node.exchange(
                    method, PATH + path, span.headers, body, MESSAGE_SIZE_BYTES_MAX, ANSWER_S
                )
            )
        if answer.status == HTTPStatus.OK:
            if not answer.is_whole:
                raise RegionRefusesError(f"region {self._name} sends too long an answer")
            return answer.body
        reason = answer.body.decode(errors="replace")[:500]
        if answer.status == HTTPStatus.INSUFFICIENT_STORAGE:
            reason = f"it has no room left: {reason}"
        raise RegionRefusesError(f"region {self._name} refuses: {reason}")

    def _refuse_foreign(self, node: HttpClient, error: Exception) -> None:
        """Raises for an answer that no waiting mends: the other one isn't who it should be."""
        if isinstance(error, ssl.SSLCertVerificationError) or (
            isinstance(error, ssl.SSLError) and "ALERT" in str(error).upper()
        ):
            raise RegionRefusesError(
                f"the server at {node.host_header} isn't region {self._name} of this "
                f"deployment, or its certificate has expired ({_cause(error)}): geo.secret has to "
                "be the same everywhere, each first key of geo.peer_keys in the others' lists, "
                "and clocks less than a year apart"
            ) from error


class _Answer(ForwardedAnswer):
    """An answer that is being read."""

    def __init__(self, loan: Loan, response: http.client.HTTPResponse) -> None:
        self._loan = loan
        self._response = response

    @property
    @override
    def status(self) -> int:
        return self._response.status

    @property
    @override
    def headers(self) -> list[tuple[str, str]]:
        pairs = self._response.getheaders()
        return [(name, value) for name, value in pairs if name.lower() not in _OF_CONNECTION]

    @override
    def read(self) -> bytes:
        if self._response.isclosed() and not self._response.length:
            return b""
        try:
            with self._loan.use():
                piece = self._response.read(_PIECE_SIZE_BYTES)
        except FAILURES as error:
            raise RegionUnreachableError(f"the answer broke off: {_cause(error)}") from error
        if not piece and self._response.length:
            raise RegionUnreachableError("the answer broke off")
        return piece

    @override
    def close(self) -> None:
        self._loan.end(is_free=self._response.isclosed())


def _cause(error: BaseException) -> str:
    return str(error) or type(error).__name__
