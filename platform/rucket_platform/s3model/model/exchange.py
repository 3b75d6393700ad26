"""A request with its response, and the means to compare the response with the model."""

from __future__ import annotations

import reprlib
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket_platform.s3model.model.content import Content
from rucket_platform.s3model.model.rules import GENERAL_RULES, RULES
from rucket_platform.s3model.model.state import Timing

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

Path = tuple[str | int, ...]

# These parameters do not tell one feature from another.
_BASIC_PARAMETERS = frozenset(
    "Bucket Key Body Prefix UploadId CopySource MultipartUpload Delete ObjectAttributes".split()
)
_brief = reprlib.Repr()
_brief.maxstring = _brief.maxother = 100


class UnknownState(Exception):
    """The model cannot tell what the store contains, so the program must end."""


@dataclass(frozen=True, slots=True)
class Call:
    """A request, with the parameter names of boto3.

    Attributes:
        via: How the request is signed and framed. See `signing.WAYS`.
        flaw: What is wrong with the signature or the framing. See `access.FLAWS`.
    """

    operation: str
    parameters: dict[str, Any]
    via: str = "header"
    flaw: str = ""

    @property
    def is_read(self) -> bool:
        """Whether the request never changes anything."""
        return self.operation.startswith(("Get", "Head", "List", "Options"))

    @property
    def boto3_operation(self) -> str:
        """The operation that serializes the request. boto3 has none for a CORS preflight."""
        return "HeadObject" if self.operation == "OptionsObject" else self.operation

    @property
    def caller(self) -> str:
        """Who sends the request: "anonymous", "second", or an empty string for the owner."""
        return self.flaw if self.flaw in {"anonymous", "second"} else ""

    def __str__(self) -> str:
        options = [name for name in self.parameters if name not in _BASIC_PARAMETERS]
        details = [*([self.via] * (self.via != "header")), *filter(None, [self.flaw]), *options]
        return f"{self.operation} ({', '.join(details)})" if details else self.operation


@dataclass(frozen=True, slots=True)
class Response:
    """A response.

    Attributes:
        status: The HTTP status, or 0 if no complete response arrived.
        fields: The result as boto3 returns it, with the lowercase headers under "Headers".
        problem: Why the response could not be received or parsed.
    """

    status: int
    code: str = ""
    fields: dict[str, Any] = field(default_factory=dict)
    sent_s: float = 0
    received_s: float = 0
    server_time: datetime | None = None
    problem: str = ""

    def __str__(self) -> str:
        if not self.status:
            return f"no complete response ({self.problem})"
        return f"{self.status} {self.code}".strip()


class Expectation(NamedTuple):
    """The values that the model allows at a path in the response. None means absent."""

    path: Path
    allowed: tuple[Any, ...]


@dataclass(frozen=True, slots=True)
class Difference:
    """A response that the model does not allow.

    Attributes:
        name: A stable name, which consists of the rule and usually an operation.
        expectation: What a script can assert, if the rule can be expressed in that way.
    """

    name: str
    text: str
    expectation: Expectation | None = None

    @property
    def rule(self) -> str:
        """The key in `RULES`."""
        return self.name.partition("/")[0]


class _Refusal(NamedTuple):
    """An allowed error. The rule is empty if success is allowed too. No codes means any code."""

    rule: str
    statuses: tuple[int, ...]
    codes: tuple[str, ...]


class Exchange:
    """Collects the differences between one response and the model.

    Attributes:
        is_unexpected_error: Whether the store returned an error that the model does not allow.
        is_unauthorized: Whether the request lacks valid credentials.
        has_opaque_etag: Whether encryption keeps the ETag of a write from being an MD5 digest.
        variant: Ends the names of differences, if the request is an uncommon form of its operation.
    """

    def __init__(self, call: Call, response: Response) -> None:
        self.call = call
        self.response = response
        self.given = call.parameters
        self.differences: list[Difference] = []
        self.is_unexpected_error = False
        self.is_unauthorized = False
        self.has_opaque_etag = False
        self.variant = call.via if call.flaw and call.via != "header" else ""
        self._refusals: list[_Refusal] = []

    @property
    def required_rule(self) -> str:
        """The first rule by which the store must refuse the request, if any."""
        return next((one.rule for one in self._refusals if one.rule), "")

    @property
    def is_refusable(self) -> bool:
        """Whether the store may refuse the request."""
        return bool(self._refusals)

    def must_refuse(self, rule: str, status: int | tuple[int, ...], *codes: str) -> None:
        """Add a reason to refuse the request. If there are several, the store may report any."""
        statuses = status if isinstance(status, tuple) else (status,)
        # Without valid credentials, a client must not learn anything about the objects.
        if not self.is_unauthorized or statuses == (HTTPStatus.BAD_REQUEST,):
            self._refusals.append(_Refusal(rule, statuses, codes))

    def may_refuse(self, status: int | tuple[int, ...], *codes: str) -> None:
        """Allow an error without requiring it."""
        self.must_refuse("", status, *codes)

    def succeeded(self, *statuses: int) -> bool:
        """Compare the status, and return whether the operation must go on to its result.

        That is the case for every write that the store has accepted, even wrongly.
        """
        status, code = self.response.status, self.response.code
        required = next((one for one in self._refusals if one.rule), None)
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            has_code = self.call.operation[:4] != "Head" and status != HTTPStatus.NOT_MODIFIED
            if not any(
                status in one.statuses and (not has_code or not one.codes or code in one.codes)
                for one in self._refusals
            ):
                self._report_error(required)
            return False
        if required:
            self._report_status(self._name(required.rule), required)
            return not self.call.is_read
        if statuses and status not in statuses:
            self._report_status(f"status/{self.call.operation}", _Refusal("", statuses, ()))
        return True

    def _report_error(self, required: _Refusal | None) -> None:
        self.is_unexpected_error = True
        if required:
            self._report_status(f"{required.rule}/error-code", required)
            return
        reason = self.response.code if self.response.code.isalnum() else ""
        name = f"refused/{self.call.operation}/{reason[:40] or self.response.status}"
        self._report_status(name, _Refusal("", (200, 204, 206), ()), "success")

    def _report_status(self, name: str, wanted: _Refusal, description: str = "") -> None:
        described = f"{' or '.join(map(str, wanted.statuses))} {' or '.join(wanted.codes)}".strip()
        text = f"{self.call} returned {self.response} instead of {description or described}."
        expectation = Expectation(("HTTPStatusCode",), wanted.statuses)
        if self.response.status in wanted.statuses:
            expectation = Expectation(("Error", "Code"), wanted.codes)
        self.differences.append(Difference(name, text, expectation))

    def found(self, *path: str | int) -> Any:
        """Return a value of the response, or None if it is absent."""
        value: Any = self.response.fields
        for name in path:
            try:
                value = value[name]
            except LookupError:
                return None
        return value

    def expect(self, rule: str, path: str | Path, *allowed: Any, subject: str = "") -> bool:
        """Require one of the allowed values, and return whether the response has one.

        Args:
            subject: The operation in the difference's name, if it is not the current operation.
        """
        path = (path,) if isinstance(path, str) else path
        found = self.found(*path)
        if any(found == (one.body if isinstance(one, Content) else one) for one in allowed):
            return True
        label = ".".join(str(name) for name in path if name != "Headers")
        problem = f"{label} is {_describe(found)} instead of {_describe(allowed[0])}"
        if isinstance(allowed[0], Content):
            problem = _describe_bytes(found or b"", allowed[0].body)
        self.report(rule, problem, Expectation(path, allowed), subject)
        return False

    def expect_column(self, rule: str, table: Path, column: str, values: Sequence[Any]) -> bool:
        """Require that the entries of a list have exactly these values in one field."""
        count = max(len(values), len(self.found(*table) or ()))
        padded = [*values, *[None] * (count - len(values))]
        return all(
            self.expect(rule, (*table, index, column), value) for index, value in enumerate(padded)
        )

    def report(
        self, rule: str, problem: str, expectation: Expectation | None = None, subject: str = ""
    ) -> None:
        """Record a difference."""
        assert rule in RULES
        origin = f" after {subject}" if subject not in {"", self.call.operation} else ""
        text = f"In the response to {self.call}{origin}, {problem}."
        self.differences.append(Difference(self._name(rule, subject), text, expectation))

    def _name(self, rule: str, subject: str = "") -> str:
        if rule in GENERAL_RULES:
            return rule
        return "/".join(filter(None, (rule, subject or self.call.operation, self.variant)))

    def timing(self) -> Timing:
        """Return when the request ran."""
        return Timing(self.response.sent_s, self.response.received_s, self.response.server_time)


def _describe(value: object) -> str:
    if value is None:
        return "absent"
    return value.isoformat() if hasattr(value, "isoformat") else _brief.repr(value)


def _describe_bytes(found: bytes, expected: bytes) -> str:
    if len(found) != len(expected):
        return f"the body has {len(found):,} bytes instead of {len(expected):,}"
    low, high = 0, len(found)
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if found[low:middle] == expected[low:middle] else (low, middle)
    return f"the body of {len(found):,} bytes is wrong at offset {low:,}"
