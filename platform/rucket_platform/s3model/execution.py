"""Runs one program against a store and the model, and records every difference."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from itertools import count
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.retries import Cause, classify, may_have_applied
from rucket_platform.s3model import guards, model, ways
from rucket_platform.s3model.client import Stopped
from rucket_platform.s3model.model.exchange import Call, Difference, Exchange, UnknownState
from rucket_platform.s3model.model.refusals import Witness
from rucket_platform.s3model.model.rules import ALIASED_RULES
from rucket_platform.s3model.parallel import in_parallel
from rucket_platform.s3model.steps import (
    Audit,
    Pause,
    Scope,
    Step,
    Together,
    Unresolved,
    elsewhere,
    incidental,
    resolve,
    step,
    version_id,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rucket_platform.s3model.client import Client
    from rucket_platform.s3model.model.exchange import Response
    from rucket_platform.s3model.model.state import Bucket
    from rucket_platform.s3model.steps import Action, Program

_WIDTH = 4
_BATCH_SIZE = 128
_AUDITED_BYTES_MAX = 256 * 1024
# AWS documents that a change of a bucket takes a while to reach all its servers.
_PROPAGATION_S = 5
# AWS states no limit, and seven seconds have been measured for a policy.
_AMAZON_PROPAGATION_S = 60
_SETTINGS = ("Bucket", "PublicAccessBlock", "LockConfiguration")
_IDEMPOTENT = ("Part", "PartCopy", "Tagging", "Versioning", "BucketPolicy")


def settling_pauses_s(client: Client) -> list[float]:
    """Return growing pauses. After the last pause, a change of the settings must be in effect."""
    default_s = _AMAZON_PROPAGATION_S if client.is_amazon else _PROPAGATION_S
    limit_s = client.means.propagation_s or default_s
    return [*(one for one in (2 * _PROPAGATION_S, 6 * _PROPAGATION_S) if one < limit_s), limit_s]


@dataclass(frozen=True, slots=True)
class Finding:
    """A difference, and what led to it.

    Attributes:
        actions: The actions that were performed, ending with the one that differed.
        trace: The requests and pauses, ending with the request that differed.
        versioning: The bucket's versioning status at the start.
        buckets: The names of the program's bucket and of its other bucket, if it has one.
    """

    difference: Difference
    program: Program
    actions: Sequence[Step | Together | Pause]
    trace: Sequence[Exchange | Pause]
    versioning: str
    buckets: Sequence[str] = ()


class _Unsupported(Exception):
    """A probe has shown that the store lacks the program's feature."""


class _Uncertain(Exception):
    """A write failed, and it may or may not have taken effect."""


@dataclass(eq=False, slots=True)
class Execution:
    """One run of a program below one prefix.

    Attributes:
        number: Makes the bodies differ from those of other executions.
        pause_after_s: Returns how long to wait after the change of the settings with a number.
        findings: The first finding for each name.
        doubts: The differences that appeared before a change of the settings had to be in effect,
            with the number of the first such change.
        doubted_changes: The name of each of these differences, with every change that it followed.
        unsupported: The program's own requests that the store does not implement.
        obstacles: Why requests could not be judged, such as throttling or missing permissions.
        failed_write: The write that failed with an uncertain result and ended the execution.
        is_intact: Whether the model still knows the store's state.
        is_out_of_time: Whether the execution was stopped.
    """

    client: Client
    bucket: Bucket
    program: Program
    number: int
    pause_after_s: Callable[[int], float] = lambda _: 0
    findings: dict[str, Finding] = field(default_factory=dict)
    doubts: dict[str, tuple[int, Finding]] = field(default_factory=dict)
    doubted_changes: set[tuple[str, int]] = field(default_factory=set)
    unsupported: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    failed_write: Finding | None = None
    request_count: int = 0
    is_intact: bool = True
    is_out_of_time: bool = False
    finished_s: float = 0
    _deadline_s: Callable[[], float] = time.monotonic
    _actions: list[Step | Together | Pause] = field(default_factory=list)
    _trace: list[Exchange | Pause] = field(default_factory=list)
    _seeds: Iterator[int] = field(init=False)
    _versioning: str = field(init=False)
    _configured_s: float = field(default_factory=time.monotonic)
    _change_count: int = 0
    _accepted_change: int = 0
    _witness: Witness = field(default_factory=Witness)

    def __post_init__(self) -> None:
        self._seeds, self._versioning = count(1000 * self.number), self.bucket.versioning

    def run(self, actions: Iterable[Action], deadline_s: Callable[[], float]) -> None:
        """Perform actions. A second call continues, and records the delay as a pause."""
        self._deadline_s = deadline_s
        if self.finished_s:
            self._record_pause(Pause(round(time.monotonic() - self.finished_s + 0.5)))
        try:
            for action in actions:
                pause_s = self.pause_after_s(self._accepted_change)
                if time.monotonic() < self._configured_s + pause_s:
                    self._pause(Pause(pause_s))
                if isinstance(action, Pause):
                    self._pause(action)
                elif isinstance(action, Audit):
                    self._perform(incidental(self._audit(self.bucket)))
                    if neighbor := self.bucket.neighbor:
                        self._perform(elsewhere(incidental(self._audit(neighbor))))
                else:
                    self._perform(action.steps if isinstance(action, Together) else [action])
        except Stopped:
            self.is_intact, self.is_out_of_time = False, True
        except UnknownState, _Uncertain, _Unsupported:
            self.is_intact = False
        self.finished_s = time.monotonic()

    def run_later(self, deadline_s: Callable[[], float]) -> None:
        """Perform the later actions. Then abort the uploads, which would slow the cleanup."""

        def actions() -> Iterator[Action]:
            if self._is_slow_store and self._is_doubtful(now_s := time.monotonic()):
                yield Pause(math.ceil(self._settled_s - now_s))  # No run could confirm a doubt.
            yield from self.program.later
            yield Together(incidental(self._for_open_uploads(self.bucket, "AbortMultipartUpload")))

        self.run(actions(), deadline_s)

    def _pause(self, pause: Pause) -> None:
        self._record_pause(pause)
        time.sleep(max(0, min(pause.duration_s, self._deadline_s() - time.monotonic())))

    @property
    def _is_slow_store(self) -> bool:
        return settling_pauses_s(self.client)[-1] > _PROPAGATION_S

    @property
    def _settled_s(self) -> float:
        return self._configured_s + settling_pauses_s(self.client)[-1]

    def _is_unsettled(self, time_s: float) -> bool:
        return time_s < self._settled_s

    def _is_doubtful(self, time_s: float) -> bool:
        """Return whether a recent change of the settings may explain a difference."""
        has_settings = self.bucket.is_protected or (self._is_slow_store and self._change_count > 0)
        return has_settings and self._is_unsettled(time_s)

    def _record_pause(self, pause: Pause) -> None:
        self._actions.append(pause)
        self._trace.append(pause)

    def _audit(self, bucket: Bucket) -> Iterator[Step]:
        skipped = len(bucket.prefix)
        yield step("ListObjectsV2")
        if bucket.versioning:
            yield step("ListObjectVersions")
        if any("/" in key[skipped:] for key in bucket.versions):
            yield step("ListObjectsV2", Delimiter="/")
        for key, versions in bucket.versions.items():
            name = key[skipped:]
            if not bucket.current(key):
                yield ways.get(name)
            for index, version in enumerate(versions):
                is_old = version is not versions[-1]
                options: dict[str, Any] = {"VersionId": version_id(name, index)} if is_old else {}
                if version.is_marker:
                    continue
                if bucket.has_tagging:
                    yield step("GetObjectTagging", name, **options)
                if bucket.is_protected and not bucket.settings.has_lock:
                    yield ways.head(name, flaw="anonymous", **options)
                options |= guards.key_with_digest(version.protection.customer_key)
                if len(version.content.body) > _AUDITED_BYTES_MAX:
                    yield ways.head(name, **options)
                    yield ways.get(name, Range="bytes=-70000", **options)
                else:
                    yield ways.get(name, **options)
        yield from self._for_open_uploads(bucket, "ListParts")
        if bucket.uploads:
            yield step("ListMultipartUploads")

    def _for_open_uploads(self, bucket: Bucket, operation: str) -> Iterator[Step]:
        uploads, skipped = bucket.uploads, len(bucket.prefix)
        for key in dict.fromkeys(upload.key for upload in uploads):
            for index, upload in enumerate(one for one in uploads if one.key == key):
                if upload.is_open:
                    yield ways.on_upload(operation, key[skipped:], index)

    def _perform(self, steps: Sequence[Step]) -> None:
        calls = [(one, call) for one in steps if (call := self._call(one))]
        is_unit = len(steps) > 1 and not all(one.is_read for one in steps)
        if is_unit:
            self._actions.append(Together(steps))
        for first in range(0, len(calls), _BATCH_SIZE):
            batch = calls[first : first + _BATCH_SIZE]
            sends = [partial(self._send, one, call) for one, call in batch]
            # The 1,000 writes of a large listing need more connections to finish in time.
            responses = in_parallel(sends, _WIDTH * (1 + 3 * (len(calls) > _BATCH_SIZE)))
            for (one, call), response in zip(batch, responses, strict=True):
                if not is_unit:
                    self._actions.append(one)
                self._judge(one, call, response)
                while one.paging != "first" and (following := self._next_page(call)):
                    self._judge(one, following, self._send(one, following))

    def _call(self, one: Step) -> Call | None:
        bucket = self.bucket.neighbor if one.is_elsewhere else self.bucket
        assert bucket is not None
        scope = Scope(bucket, self.client.region, self._seeds, now=self.client.now())
        if one.is_elsewhere:
            scope.resolved["Bucket"] = bucket.name
        try:
            for name, value in one.parameters.items():
                resolved = resolve(value, scope)
                if resolved is not None and (name, resolved) != ("Prefix", ""):
                    scope.resolved[name] = resolved
        except Unresolved as error:
            if one.tolerance == "probe" and str(error):
                self.unsupported.append(str(error))
                raise _Unsupported from None
            return None
        call = Call(one.operation, scope.resolved, one.via, one.flaw)
        return self._next_page(call) if one.paging == "rest" else call

    def _next_page(self, call: Call) -> Call | None:
        cursor = self.bucket.named(call.parameters).cursor
        if cursor is None or cursor.operation != call.operation:
            return None
        stale = ("VersionIdMarker", "UploadIdMarker")
        kept = {name: value for name, value in call.parameters.items() if name not in stale}
        return replace(call, parameters=kept | cursor.markers)

    def _send(self, one: Step, call: Call) -> Response:
        is_idempotent = call.operation.endswith(_IDEMPOTENT) or (
            not self.bucket.versioning
            and call.operation in {"PutObject", "CopyObject", "DeleteObject", "DeleteObjects"}
            and not {"IfMatch", "IfNoneMatch"} & call.parameters.keys()
        )
        is_refused = call.flaw in model.access.FLAWS and not (
            call.caller and self.bucket.is_protected
        )
        is_repeatable = call.is_read or is_idempotent or is_refused
        while True:
            response = self.client.send(
                self.bucket.name, call, is_repeatable=is_repeatable, deadline_s=self._deadline_s()
            )
            is_early = one.tolerance == "probe" and self._is_unsettled(response.sent_s)
            if not (
                is_early and response.status == HTTPStatus.FORBIDDEN
            ) and not self._may_be_propagating(call, response):
                return response
            time.sleep(1 if self._is_slow_store else 0.3)

    def _may_be_propagating(self, call: Call, response: Response) -> bool:
        """Return whether a recent change of the bucket may explain an unexpected response."""
        if not self._is_unsettled(response.sent_s) or call.flaw:
            return False
        if call.operation == "GetBucketVersioning":
            is_stale = response.fields.get("Status", "") != self.bucket.versioning
            return response.status == HTTPStatus.OK and is_stale
        is_expected = call.parameters.keys() & {"IfMatch", "CopySource", "VersionId"} or (
            call.operation != "PutObject"
            and not self.bucket.named(call.parameters).current(call.parameters.get("Key", ""))
        )
        return bool(self.bucket.versioning) and response.code == "NoSuchKey" and not is_expected

    def _judge(self, one: Step, call: Call, response: Response) -> None:
        self.request_count += 1
        exchange, status = Exchange(call, response), response.status
        self._trace.append(exchange)
        if call.operation in {"PutObject", "CopyObject", "CreateMultipartUpload", "GetObject"}:
            self._note_key(call)
        if call.flaw == "cut-off" and not status:
            return
        cause = classify(status, response.code)
        if not status or cause in {Cause.THROTTLED, Cause.SERVER_ERROR}:
            self._handle_failure(exchange, cause)
            return
        if one.tolerance == "probe" and status in {400, 403, 405, 409, 501}:
            self.unsupported.append(f"{call} returned {response}.")
            raise _Unsupported
        if not call.is_read:
            self._witness.note_write(exchange)
        observed_s, is_modeled = response.sent_s, call.operation in model.OPERATIONS
        try:
            if one.tolerance == "witness":
                observed_s = self._witness.compare(exchange)
            elif is_modeled and response.problem and status < HTTPStatus.MULTIPLE_CHOICES:
                exchange.report("malformed-response", response.problem)
                self._lose_track(call)
            else:
                model.apply(self.bucket, exchange)
        finally:
            response.fields.pop("Body", None)
            if not self._is_excused(one, exchange, cause):
                for difference in exchange.differences:
                    self._record(self._finding(difference), observed_s)
        is_setting = any(name in call.operation.removesuffix("Bucket") for name in _SETTINGS)
        if is_setting and not call.is_read:
            self._change_count += 1
            if status < HTTPStatus.MULTIPLE_CHOICES:
                self._configured_s, self._accepted_change = time.monotonic(), self._change_count

    def _record(self, finding: Finding, observed_s: float) -> None:
        name = finding.difference.name
        if self._is_doubtful(observed_s):
            self.doubts.setdefault(name, (self._accepted_change, finding))
            self.doubted_changes.add((name, self._accepted_change))
        else:
            self.findings.setdefault(name, finding)

    def _note_key(self, call: Call) -> None:
        """Let the audit read a key even if its write is refused."""
        key = call.parameters["Key"]
        if len(key.encode()) <= 1024 and not (self.bucket.is_protected and ".." in key):
            self.bucket.named(call.parameters).versions.setdefault(key, [])

    def _lose_track(self, call: Call) -> None:
        self.bucket.cursor = None
        if not call.is_read:
            raise UnknownState

    def _is_excused(self, one: Step, exchange: Exchange, cause: Cause) -> bool:
        """Record an error that reflects a missing feature or permission, and not a fault."""
        if not exchange.is_unexpected_error:
            return False
        call, response = exchange.call, exchange.response
        text = f"{call} returned {response}."
        if one.tolerance == "invalid" or (one.tolerance == "optional" and call.flaw):
            return True
        if (call.operation, response.status) == ("PutBucketPolicy", HTTPStatus.BAD_REQUEST):
            # A store that refuses a part of the policy language does not pretend to enforce it.
            self.unsupported.append(text)
            return True
        if one.tolerance == "optional":
            return True
        if self.client.is_amazon and self.bucket.versioning and response.code == "NoSuchKey":
            self.obstacles.append(
                f"{text} Amazon allows this for 15 minutes in a versioned bucket."
            )
            return True
        if cause is Cause.NOT_SUPPORTED and not response.fields.get("DeleteMarker"):
            self.unsupported += [text] * (not one.is_incidental)
            return True
        is_denied = cause is Cause.DENIED or (response.status == 403 and not response.code)
        # A key that may create a bucket normally has every permission in it.
        is_plausible = not self.bucket.is_own or (
            call.via == "header" and not self._has_worked(call)
        )
        if is_denied and is_plausible and not (call.caller or call.flaw in model.access.FLAWS):
            self.obstacles += [text] * (not one.is_incidental)
            return True
        return False

    def _has_worked(self, call: Call) -> bool:
        """Return whether the key has shown that it has the permission for a request."""
        return any(
            isinstance(one, Exchange)
            and one.call.operation == call.operation
            and one.call.parameters.keys() >= call.parameters.keys() & {"VersionId", "Tagging"}
            and 0 < one.response.status < HTTPStatus.MULTIPLE_CHOICES
            for one in self._trace
        )

    def _handle_failure(self, exchange: Exchange, cause: Cause) -> None:
        call, response = exchange.call, exchange.response
        text = f"{call} returned {response}."
        self.bucket.cursor = None
        is_uncertain = not response.status or may_have_applied(response.status, response.code)
        finding = self._finding(Difference(f"server-error/{call.operation}", text))
        if is_uncertain and not call.is_read:
            self.failed_write = finding
            raise _Uncertain
        if cause is Cause.THROTTLED:
            self.obstacles.append(f"{text} The store was still busy after all retries.")
        else:
            self.findings.setdefault(finding.difference.name, finding)

    def _finding(self, difference: Difference) -> Finding:
        alias, named = self.program.alias, difference
        if alias and difference.rule.startswith(ALIASED_RULES[alias.partition("/")[0]]):
            named = replace(difference, name=alias)
        if known := self.findings.get(named.name):
            return known
        buckets = [one.name for one in (self.bucket, self.bucket.neighbor) if one]
        actions, trace = [*self._actions], [*self._trace]
        return Finding(named, self.program, actions, trace, self._versioning, buckets)
