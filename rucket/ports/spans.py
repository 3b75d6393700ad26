"""Spans of traces, as everything above this layer may know them.

A trace says where the time of a request went, on all nodes that had to do with it; each piece of
work in it is a span. Work for a request begins one by `begin_span`, which goes below the span that
is current. Where a request isn't traced, as most aren't, that is `NO_SPAN`, and nothing is kept.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, Protocol, Self

from typing_extensions import override

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from types import TracebackType

Attribute = str | int


class Span(Protocol):
    """A piece of work. On any thread. As a context it ends with its block, and an exception that
    leaves this is its failure.
    """

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers that tell another server that its work belongs below this span."""
        ...

    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        """A span below this one, which begins now."""
        ...

    def end(self, error: str = "") -> None:
        """The work is over, once.

        Args:
            error: what kind of failure it was; empty for none.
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
    """Work that isn't traced."""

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
    """Work for several requests at once: a span in the trace of each. Another server hears of the
    first one, since it can have its work below no more than that.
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
"""The span of the present work. Tasks have that of the task that spawned them."""


def begin_span(name: str, **attributes: Attribute) -> Span:
    """A span below the current one, which begins now and has to be ended."""
    return CURRENT_SPAN.get().begin(name, attributes)


def shared_span(spans: Iterable[Span]) -> Span:
    """One span for all of them, for work that is done for all at once."""
    traced = [span for span in spans if span is not NO_SPAN]
    if not traced:
        return NO_SPAN
    return traced[0] if len(traced) == 1 else _SharedSpan(traced)
