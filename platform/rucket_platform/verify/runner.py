"""Runs checks concurrently, and gives up on them at a deadline.

Socket timeouts cannot enforce the deadline, because a server can trickle a response forever. Checks
therefore run in daemon threads, which the command can abandon.
"""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future, wait
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, TypeVar

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from rucket_platform.errors import AdminApiError, PlatformError, ServerUnreachable
from rucket_platform.targets.capabilities import is_not_supported
from rucket_platform.verify.results import Area, CheckEnded, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_Value = TypeVar("_Value")
_POLL_INTERVAL_S = 0.1


@dataclass(frozen=True, slots=True)
class Check:
    """A planned check.

    Attributes:
        on_timeout: The outcome if the check is still running at the deadline.
        is_optional: Whether a store may state that it does not support the feature.
    """

    area: Area
    region: str
    name: str
    run: Callable[[], Evidence]
    on_timeout: Status = Status.UNCHECKED
    is_optional: bool = False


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

    def __init__(self) -> None:
        self.results: list[Result] = []
        self.stopping = threading.Event()
        self._sequences: list[Future[None]] = []

    def run(self, sequences: Sequence[Sequence[Check]], timeout_s: float | None) -> None:
        """Run the sequences concurrently, and the checks of each sequence in order."""
        is_over = threading.Event()
        started_s: dict[Check, float] = {}
        finished: dict[Check, Result] = {}

        def result(check: Check, evidence: Evidence) -> Result:
            now_s = time.monotonic()
            duration_s = now_s - started_s.get(check, now_s)
            return Result(check.area, check.region, check.name, evidence, duration_s)

        def run_sequence(checks: Sequence[Check]) -> None:
            for check in checks:
                if not is_over.is_set():
                    started_s[check] = time.monotonic()
                    finished[check] = result(check, _observe(check))

        def unfinished(check: Check) -> Evidence:
            if is_interrupted:
                return Evidence("The run was interrupted.", Status.UNCHECKED)
            if check not in started_s:
                return Evidence("Earlier checks used up the time.", Status.UNCHECKED)
            waited_s = time.monotonic() - started_s[check]
            return Evidence(f"The check timed out after {waited_s:.0f} s.", check.on_timeout)

        is_interrupted = True
        try:
            if not self.stopping.is_set():
                running = [in_background(partial(run_sequence, checks)) for checks in sequences]
                self._sequences += running
                wait(running, timeout_s)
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
        return Evidence(evidence.text, Status.FAILED)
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
        if is_not_supported(code, status) or status == HTTPStatus.METHOD_NOT_ALLOWED:
            return Evidence(text, Status.NOT_SUPPORTED)
        is_denied = code in {"AccessDenied", "403", "ExpiredToken", "TooManyBuckets"}
        return Evidence(text, Status.UNCHECKED if is_denied else Status.FAILED)
    if isinstance(error, BotoCoreError | ResponseParserError | ServerUnreachable):
        return Evidence(f"A request failed: {str(error)[:500]}", Status.FAILED)
    if isinstance(error, AdminApiError):
        if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return Evidence(f"The admin API failed: {error}", Status.FAILED)
        advice = "Check the key's permissions and server.admin_networks."
        return Evidence(f"The admin API refused a request ({error}). {advice}", Status.UNCHECKED)
    reason = str(error) if isinstance(error, PlatformError) else repr(error)
    return Evidence(f"The check could not finish: {reason}", Status.UNCHECKED)


def status_of(error: ClientError) -> int:
    """Return the HTTP status of an S3 error."""
    return error.response["ResponseMetadata"]["HTTPStatusCode"]
