"""Validates fault rules. Rule files, the control API and the Python API share these fields."""

from difflib import get_close_matches
from enum import StrEnum
from typing import Annotated
lazy from pathlib import Path

import msgspec
from msgspec import Meta

from rucket_platform.errors import FaultError
from rucket_platform.proxy.operations import UNKNOWN, operation_methods
from rucket_platform.settings_file.text_file import read_toml


class Fault(StrEnum):
    """The effect of a rule."""

    ERROR = "error"
    DELAY = "delay"
    HANG = "hang"
    TRUNCATE = "truncate"
    CORRUPT = "corrupt"
    DROP_WRITE = "drop_write"
    STALE_READ = "stale_read"
    ERROR_IN_200 = "error_in_200"
    LOSE_RESPONSE = "lose_response"


DEFAULT_ERROR_CODE = "InternalError"
ERROR_STATUSES = {
    "BadDigest": 400,
    "ExpiredToken": 400,
    "IncompleteBody": 400,
    "InvalidArgument": 400,
    "InvalidPart": 400,
    "InvalidRequest": 400,
    "RequestTimeout": 400,
    "AccessDenied": 403,
    "InvalidAccessKeyId": 403,
    "InvalidObjectState": 403,
    "RequestTimeTooSkewed": 403,
    "SignatureDoesNotMatch": 403,
    "NoSuchBucket": 404,
    "NoSuchKey": 404,
    "NoSuchUpload": 404,
    "NoSuchVersion": 404,
    "ConditionalRequestConflict": 409,
    "OperationAborted": 409,
    "PreconditionFailed": 412,
    "InvalidRange": 416,
    "InternalError": 500,
    "NotImplemented": 501,
    "BadGateway": 502,
    "ServiceUnavailable": 503,
    "SlowDown": 503,
}
_FIELD_FAULTS = {
    "code": (Fault.ERROR, Fault.ERROR_IN_200),
    "status": (Fault.ERROR,),
    "delay_s": (Fault.DELAY, Fault.LOSE_RESPONSE),
    "offset_bytes": (Fault.TRUNCATE, Fault.CORRUPT),
}
_OBJECT_WRITES = frozenset(
    {"PutObject", "CopyObject", "CompleteMultipartUpload", "DeleteObject", "DeleteObjects"}
)
_Pattern = Annotated[str, Meta(min_length=1, max_length=2048)]


class Rule(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault and the requests that it applies to. Create rules with `parse_rule`.

    Attributes:
        bucket: A shell-style pattern.
        key: A shell-style pattern, in which `*` also matches slashes.
        after: The number of matching requests to let pass first.
        every: Fire on every Nth of the remaining matching requests.
        count: The maximum number of times that the rule fires.
    """

    fault: Fault
    operation: str | Annotated[tuple[str, ...], Meta(min_length=1)] | None = None
    bucket: _Pattern = "*"
    key: _Pattern = "*"
    after: Annotated[int, Meta(ge=0)] = 0
    every: Annotated[int, Meta(ge=1)] = 1
    count: Annotated[int, Meta(ge=1)] | None = None
    probability: Annotated[float, Meta(ge=0, le=1)] = 1.0
    seed: int = 0
    code: Annotated[str, Meta(pattern=r"^[\w.]{1,100}$")] | None = None
    status: Annotated[int, Meta(ge=400, le=599)] | None = None
    delay_s: Annotated[float, Meta(ge=0, le=3600)] | None = None
    offset_bytes: Annotated[int, Meta(ge=0)] | None = None

    def operations(self) -> frozenset[str]:
        """Return the operations that the rule names, or the default operations of its fault."""
        if isinstance(self.operation, str):
            return frozenset({self.operation})
        if self.operation is not None:
            return frozenset(self.operation)
        match self.fault:
            case Fault.TRUNCATE | Fault.CORRUPT:
                return frozenset({"GetObject"})
            case Fault.DROP_WRITE:
                return _OBJECT_WRITES
            case Fault.ERROR_IN_200:
                return frozenset({"CopyObject", "UploadPartCopy", "CompleteMultipartUpload"})
            case Fault.LOSE_RESPONSE:
                return _operations_with("PUT", "POST", "DELETE") - {"SelectObjectContent"}
            case _:
                return _possible_operations(self.fault)


def parse_rule(fields: object) -> Rule:
    """Validate the fields of a rule.

    Raises:
        FaultError: The rule is invalid. The message names the field.
    """
    if not isinstance(fields, dict):
        raise FaultError("a rule must be a table or a JSON object with a `fault` field")
    for name in fields:
        if name not in Rule.__struct_fields__:
            raise FaultError(f"unknown field {name!r}. Use: {', '.join(Rule.__struct_fields__)}")
    if fields.get("fault") not in list(Fault):
        raise FaultError(f"`fault` must be one of: {', '.join(Fault)}")
    try:
        rule = msgspec.convert(fields, Rule)
    except (msgspec.ValidationError, UnicodeError) as error:
        raise FaultError(str(error).replace(" - at `$.", " in the field `")) from None
    for name, faults in _FIELD_FAULTS.items():
        if getattr(rule, name) is not None and rule.fault not in faults:
            raise FaultError(f"`{name}` applies only to {' and '.join(faults)}")
    if rule.fault is Fault.DELAY and rule.delay_s is None:
        raise FaultError("a delay needs `delay_s`")
    if rule.fault is Fault.ERROR and not rule.status and rule.code not in {None, *ERROR_STATUSES}:
        raise FaultError(
            f"the HTTP status of {rule.code!r} is unknown. Set `status`, or use one of these "
            f"codes: {', '.join(sorted(ERROR_STATUSES))}"
        )
    if invalid := rule.operations() - _possible_operations(rule.fault):
        operation = min(invalid)
        if operation in operation_methods():
            raise FaultError(f"{rule.fault} cannot be applied to the operation {operation}")
        (closest,) = get_close_matches(operation[:100].title(), operation_methods(), 1, cutoff=0)
        raise FaultError(f"unknown operation {operation!r}. Use an S3 name such as {closest}")
    return rule


def read_rules(path: Path) -> list[Rule]:
    """Read a TOML file of `[[rule]]` tables.

    Raises:
        UnreadableFile: The file is not valid TOML.
        FaultError: A rule is invalid.
    """
    document = read_toml(path)
    tables = document.pop("rule", None)
    if document or not isinstance(tables, list):
        raise FaultError(f"{path} must contain only rules, each starting with the line [[rule]]")
    rules = []
    for number, table in enumerate(tables, 1):
        try:
            rules.append(parse_rule(table))
        except FaultError as error:
            raise FaultError(f"{path}, rule {number}: {error}") from None
    return rules


def _possible_operations(fault: Fault) -> frozenset[str]:
    match fault:
        case Fault.STALE_READ:
            return frozenset({"GetObject", "HeadObject"})
        case Fault.DROP_WRITE:
            return _OBJECT_WRITES | _operations_with("PUT", "DELETE")
        case Fault.TRUNCATE | Fault.CORRUPT | Fault.ERROR_IN_200:
            return _operations_with("GET", "PUT", "POST")
        case _:
            return frozenset({UNKNOWN, *operation_methods()})


def _operations_with(*methods: str) -> frozenset[str]:
    return frozenset(name for name, method in operation_methods().items() if method in methods)
