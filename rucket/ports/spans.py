"""The port for tracing.

A trace shows where a request spent its time on all nodes involved, and each unit of work in a trace
is a span. `begin_span` starts a child of the current span. Most requests are not traced. Their
current span is `NO_SPAN`, which records nothing.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, Protocol, Self, override

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from types import TracebackType

Attribute = str | int


class Span(Protocol):
    """A unit of work in a trace. Thread-safe.

    As a context manager, the span ends with the block and records any exception as its failure.
    """

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers to send to another server so that its spans become children of this span."""
        ...

    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        """Starts a child span."""
        ...

    def end(self, error: str = "") -> None:
        """Ends the span. Call only once.

        Args:
            error: the type of the failure, or empty on success.
        """
        ...

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.end("" if kind is None else kind.__name__)


class _NoSpan(Span):
    """A no-op span for work that is not traced."""

    _headers: Final[Mapping[str, str]] = {}

    @property
    @override
    def headers(self) -> Mapping[str, str]:
        return self._headers

    @override
    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        return self

    @override
    def end(self, error: str = "") -> None:
        """Records nothing."""


class _SharedSpan(Span):
    """Work done for several requests at once, recorded as a span in each request's trace.

    Only the first span is propagated to other servers, because a span can have only one parent.
    """

    def __init__(self, spans: list[Span]) -> None:
        self._spans = spans

    @property
    @override
    def headers(self) -> Mapping[str, str]:
        return self._spans[0].headers

    @override
    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        return _SharedSpan([span.begin(name, attributes) for span in self._spans])

    @override
    def end(self, error: str = "") -> None:
        for span in self._spans:
            span.end(error)


NO_SPAN: Final[Span] = _NoSpan()

CURRENT_SPAN: Final[ContextVar[Span]] = ContextVar("span", default=NO_SPAN)
"""The currently active span. A task inherits it from the task that spawned it."""


def begin_span(name: str, **attributes: Attribute) -> Span:
    """Starts a child of the current span. The caller must end the new span."""
    return CURRENT_SPAN.get().begin(name, attributes)


def shared_span(spans: Iterable[Span]) -> Span:
    """Combines several spans into a single span, for work that serves all of them at once."""
    traced = [span for span in spans if span is not NO_SPAN]
    if not traced:
        return NO_SPAN
    return traced[0] if len(traced) == 1 else _SharedSpan(traced)
