"""Runs checks concurrently, and gives up on them at a deadline.

Socket timeouts cannot enforce the deadline, because a server can trickle a response forever. Checks
therefore run in daemon threads, which the command can abandon.
"""

from __future__ import annotations

import math
import threading
import time
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, TypeVar

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from rucket_platform.clients.retries import Cause, cause_of
from rucket_platform.clients.retries import status_of as status_of  # noqa: PLC0414
from rucket_platform.errors import AdminApiError, PlatformError, ServerUnreachable
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Check as Check  # noqa: PLC0414
from rucket_platform.verify.results import CheckEnded, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_Value = TypeVar("_Value")
_POLL_INTERVAL_S = 0.1
_STATUSES = {
    Cause.THROTTLED: Status.UNCHECKED,
    Cause.DENIED: Status.UNCHECKED,
    Cause.NOT_SUPPORTED: Status.NOT_SUPPORTED,
}


def in_background(function: Callable[[], _Value]) -> Future[_Value]:
    """Call a function in a thread that does not keep the process from exiting."""
    future: Future[_Value] = Future()

    def call() -> None:
        try:
            future.set_result(function())
        except Exception as error:  # noqa: BLE001 -- `result` raises it again
            future.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return future


class Runner:
    """Runs phases of checks. Every planned check gets exactly one result.

    Attributes:
        stopping: Set when the checks must end, so that cleanup can begin.
    """

    def __init__(
        self, requirements: Requirements | None = None, *, stops_at_failure: bool = False
    ) -> None:
        self.results: list[Result] = []
        self.stopping = threading.Event()
        self._requirements = requirements or Requirements()
        self._stops_at_failure = stops_at_failure
        self._has_given_up = False
        self._deadline_s = math.inf
        self._sequences: list[Future[None]] = []

    @property
    def is_active(self) -> bool:
        """Whether further checks may start."""
        return not (self.stopping.is_set() or self._has_given_up)

    def remaining_s(self) -> float:
        """Return the time until the current phase ends."""
        return max(0.0, self._deadline_s - time.monotonic())

    def run(self, sequences: Sequence[Sequence[Check]], timeout_s: float | None) -> None:
        """Run the sequences concurrently, and the checks of each sequence in order."""
        self._deadline_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        is_over = threading.Event()
        started_s: dict[Check, float] = {}
        finished: dict[Check, Result] = {}

        def result(check: Check, evidence: Evidence) -> Result:
            now_s = time.monotonic()
            duration_s = now_s - started_s.get(check, now_s)
            evidence = self._requirements.apply(check, evidence)
            return Result(check.area, check.region, check.name, evidence, duration_s)

        def run_sequence(checks: Sequence[Check]) -> None:
            for check in checks:
                if not (is_over.is_set() or self._has_given_up):
                    started_s[check] = time.monotonic()
                    finished[check] = result(check, _observe(check))
                    if self._stops_at_failure and finished[check].status is Status.FAILED:
                        self._has_given_up = True

        def unfinished(check: Check) -> Evidence:
            if self._has_given_up:
                return Evidence("The run ended at the first failure.", Status.UNCHECKED)
            if is_interrupted:
                return Evidence("The run was interrupted.", Status.UNCHECKED)
            if check not in started_s:
                text = "Earlier checks used up the time."
                return Evidence(text, Status.UNCHECKED, is_unfinished=True)
            text = f"The check timed out after {time.monotonic() - started_s[check]:.0f} s."
            is_fault = check.on_timeout is Status.FAILED
            return Evidence(text, check.on_timeout, is_unfinished=not is_fault)

        is_interrupted = True
        try:
            if not self.stopping.is_set():
                running = {in_background(partial(run_sequence, checks)) for checks in sequences}
                self._sequences += running
                while running and self.remaining_s() and not self._has_given_up:
                    wait_s = None if timeout_s is None else self.remaining_s()
                    running = wait(running, wait_s, FIRST_COMPLETED).not_done
                is_interrupted = False
        except KeyboardInterrupt:
            self.stopping.set()
        is_over.set()
        self.results += [
            finished.get(check) or result(check, unfinished(check))
            for checks in sequences
            for check in checks
        ]

    def retry(self, attempt: Callable[[], _Value], timeout_s: float) -> _Value:
        """Repeat an attempt until it no longer raises `CheckEnded`, or raise its last error."""
        deadline_s = time.monotonic() + timeout_s
        while True:
            try:
                return attempt()
            except CheckEnded:
                if time.monotonic() >= deadline_s or self.stopping.wait(_POLL_INTERVAL_S):
                    raise

    def stop(self, timeout_s: float) -> None:
        """End the abandoned checks, and wait briefly for their requests in flight."""
        self.stopping.set()
        wait(self._sequences, timeout_s)


def _observe(check: Check) -> Evidence:
    try:
        evidence = check.run()
    except Exception as error:  # noqa: BLE001 -- one check must not prevent the others
        evidence = explain(error)
    if evidence.status is Status.NOT_SUPPORTED and not check.is_optional:
        return replace(evidence, status=Status.FAILED)
    return evidence


def explain(error: Exception) -> Evidence:
    """Decide whether an error is the store's fault, a missing feature, or inconclusive."""
    if isinstance(error, CheckEnded):
        return error.evidence
    if isinstance(error, ClientError):
        detail = error.response.get("Error", {})
        code, status = detail.get("Code", ""), status_of(error)
        text = f"{error.operation_name} returned {code or status}: {detail.get('Message') or ''}"
        text = text[:500].rstrip(": .") + "."
        if cause_of(error) is Cause.THROTTLED:
            text += " The store was still busy after all retries."
        return Evidence(text, _STATUSES.get(cause_of(error), Status.FAILED))
    if isinstance(error, BotoCoreError | ResponseParserError | ServerUnreachable):
        return Evidence(f"A request failed: {str(error)[:500]}", Status.FAILED)
    if isinstance(error, AdminApiError):
        if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return Evidence(f"The admin API failed: {error}", Status.FAILED)
        advice = "Check the key's permissions and server.admin_networks."
        return Evidence(f"The admin API refused a request ({error}). {advice}", Status.UNCHECKED)
    reason = str(error) if isinstance(error, PlatformError) else repr(error)
    return Evidence(f"The check could not finish: {reason}", Status.UNCHECKED)
