"""Programs: sequences of requests whose parameters may refer to the model's state.

A parameter such as a version ID is a `Symbol`, which is resolved just before the request is sent.
If its subject does not exist, the step is skipped. Every subsequence of a program is therefore a
valid program, which makes programs easy to generate and to shrink.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model.content import Content, checksum_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rucket_platform.s3model.model.state import Bucket, Upload, Version

WRONG_ETAG = f'"{"0" * 32}"'
_KEY_PARAMETERS = ("Prefix", "Marker", "StartAfter", "KeyMarker")
_LISTINGS = ("ListObjects", "ListObjectsV2", "ListObjectVersions", "ListMultipartUploads")


class Unresolved(Exception):
    """A step refers to something that does not exist, or AWS leaves its result open."""


@dataclass(frozen=True, slots=True)
class Scope:
    """What a symbol may use.

    Attributes:
        seeds: A new number for each generated body.
        resolved: The step's preceding parameters.
        now: The server's time.
    """

    bucket: Bucket
    region: str
    seeds: Iterator[int]
    resolved: dict[str, Any] = field(default_factory=dict)
    now: datetime = field(default_factory=lambda: datetime.now(UTC))


@dataclass(frozen=True, slots=True)
class Symbol:
    """A parameter whose value depends on the state."""

    resolve: Callable[[Scope], Any]


@dataclass(frozen=True, slots=True)
class Step:
    """One request, or all pages of a listing.

    Attributes:
        key: The key that the request is about, without the program's prefix.
        paging: "all" follows every page, "first" stops after one, and "rest" continues from there.
        is_incidental: Whether a store may lack the request without lacking the program's feature.
        tolerance: What it means if the store refuses a valid request. By default, that is a
            difference. After a "probe", the program ends because the store lacks its feature.
            After an "optional" request, the program continues without its effect. The same holds
            for an "invalid" policy, whose refusal does not even show a missing feature.
            A "witness" is a read that is compared only with the same read before a refused write.
        is_elsewhere: Whether the request goes to the program's other bucket.
    """

    operation: str
    key: str
    parameters: dict[str, Any]
    via: str = "header"
    flaw: str = ""
    paging: str = "all"
    is_incidental: bool = False
    tolerance: str = ""
    is_elsewhere: bool = False

    @property
    def is_read(self) -> bool:
        """Whether the request never changes anything."""
        return self.operation.startswith(("Get", "Head", "List", "Options"))


@dataclass(frozen=True, slots=True)
class Together:
    """Steps that are sent concurrently. Their order must not matter."""

    steps: Sequence[Step]


@dataclass(frozen=True, slots=True)
class Pause:
    """Waits for a number of seconds."""

    duration_s: float


@dataclass(frozen=True, slots=True)
class Audit:
    """Reads everything that the program has written, overwritten or deleted."""


type Action = Step | Together | Pause | Audit


class Needs(Enum):
    """The bucket that a program needs.

    Attributes:
        ANY: Any bucket, in which the program uses only a new prefix.
        TEMPORARY: As `ANY`, but the program is skipped in a bucket that belongs to the user.
        EXCLUSIVE: A new bucket, which the program may configure or delete.
        PROTECTED: As `EXCLUSIVE`, but the program may protect or publish the bucket's objects.
        LOCKED: As `PROTECTED`, and the bucket is created with Object Lock.
    """

    ANY = auto()
    TEMPORARY = auto()
    VERSIONED = auto()
    EXCLUSIVE = auto()
    PROTECTED = auto()
    LOCKED = auto()

    @property
    def is_protected(self) -> bool:
        """Whether the cleanup must first remove protections."""
        return self in {Needs.PROTECTED, Needs.LOCKED}

    @property
    def is_exclusive(self) -> bool:
        """Whether each program needs a new bucket."""
        return self is Needs.EXCLUSIVE or self.is_protected


@dataclass(frozen=True, slots=True)
class Program:
    """A sequence of actions, which starts without any objects.

    Attributes:
        later: The actions that follow after a delay.
        alias: The name of the differences that its unusual input causes. A store that rewrites
            unusual keys breaks basic rules, and accepting those rules would hide other faults.
    """

    actions: Sequence[Action]
    needs: Needs = Needs.ANY
    later: Sequence[Action] = (Audit(),)
    alias: str = ""


def step(
    operation: str,
    key: str = "",
    *,
    via: str = "header",
    flaw: str = "",
    paging: str = "all",
    **parameters: Any,
) -> Step:
    """Return a step. The key, prefix and markers are relative to the program's prefix."""
    if operation in _LISTINGS:
        parameters.setdefault("Prefix", "")
    for name in parameters.keys() & _KEY_PARAMETERS:
        parameters[name] = full_key(parameters[name])
    named = {"Key": full_key(key)} if key else {}
    return Step(operation, key, named | parameters, via, flaw, paging)


def incidental(steps: Iterable[Step]) -> list[Step]:
    """Mark steps as incidental."""
    return [replace(one, is_incidental=True) for one in steps]


def probe(steps: Iterable[Step]) -> list[Step]:
    """Mark steps that show whether a store has the program's feature."""
    return [replace(one, tolerance="probe") for one in steps]


def optional(steps: Iterable[Step]) -> list[Step]:
    """Mark steps that a store may refuse."""
    return [replace(one, tolerance="optional", is_incidental=True) for one in steps]


def elsewhere(steps: Iterable[Step]) -> list[Step]:
    """Send steps to the program's other bucket."""
    return [replace(one, is_elsewhere=True) for one in steps]


def from_elsewhere(copy: Step) -> Step:
    """Take the source of a copy from the bucket that is not its target."""

    def source(scope: Scope) -> object:
        bucket = _known(scope.bucket.neighbor)
        found = resolve(copy.parameters["CopySource"], replace(scope, bucket=bucket))
        return {"Bucket": bucket.name} | found

    return replace(copy, parameters=copy.parameters | {"CopySource": Symbol(source)})


def resolve(value: Any, scope: Scope) -> Any:
    """Replace the symbols in a parameter."""
    if isinstance(value, Symbol):
        return value.resolve(scope)
    if isinstance(value, dict):
        return {name: resolve(one, scope) for name, one in value.items()}
    return [resolve(one, scope) for one in value] if isinstance(value, list) else value


def _nth[Item](items: Sequence[Item], index: int) -> Item:
    if not -len(items) <= index < len(items):
        raise Unresolved
    return items[index]


def _full_key(bucket: Bucket, key: str) -> str:
    name, star, length = key.partition("*to*")
    name = bucket.prefix + name
    # Some stores keep each segment of a key as a file name, which has at most 255 bytes.
    filler = ("k" * 99 + "/") * 11
    return name + filler[: int(length) - len(name.encode()) - 1] + "z" if star else name


def full_key(key: str) -> Symbol:
    """Return the key with the prefix. The suffix `*to*N` pads it to N bytes."""
    return Symbol(lambda scope: _full_key(scope.bucket, key))


def _version(scope: Scope, key: str, index: int) -> Version:
    return _nth(scope.bucket.versions.get(_full_key(scope.bucket, key), ()), index)


def _upload(scope: Scope, key: str, index: int) -> Upload:
    key = _full_key(scope.bucket, key)
    return _nth([upload for upload in scope.bucket.uploads if upload.key == key], index)


def _known[Item](value: Item | None) -> Item:
    if not value:
        raise Unresolved
    return value


def body(size: int) -> Symbol:
    """Return bytes that no other request uses."""
    return Symbol(lambda scope: Content.generate(next(scope.seeds), size))


def digest(algorithm: str, *, is_correct: bool = True) -> dict[str, Any]:
    """Return the parameter with the checksum of the step's body. The algorithm may be MD5."""

    def value(scope: Scope) -> str:
        content = scope.resolved.get("Body", Content())
        return checksum_of(algorithm, content.body + b"x" * (not is_correct))

    return {"ContentMD5" if algorithm == "MD5" else f"Checksum{algorithm}": Symbol(value)}


def etag(key: str, index: int = -1, template: str = "{}") -> Symbol:
    """Return the ETag of a version. Index 0 is the oldest version, and -1 is the newest."""
    return Symbol(lambda scope: template.format(_known(_version(scope, key, index).etag)))


def former_etag(key: str) -> Symbol:
    """Return the ETag that a key had before it was last overwritten or deleted."""
    return Symbol(lambda scope: _known(scope.bucket.former_etags.get(_full_key(scope.bucket, key))))


def part_etag(key: str, number: int, index: int = -1, *, is_replaced: bool = False) -> Symbol:
    """Return the ETag of a part in one of a key's uploads, or of the part that it has replaced."""

    def value(scope: Scope) -> str:
        upload = _upload(scope, key, index)
        return _known((upload.replaced_parts if is_replaced else upload.parts).get(number)).etag

    return Symbol(value)


def version_id(key: str, index: int = -1) -> Symbol:
    """Return the ID of a version or delete marker."""

    def value(scope: Scope) -> str:
        if scope.bucket.is_protected and not scope.bucket.versioning:
            raise Unresolved  # A store may have protections without versioning.
        return _known(_version(scope, key, index).id)

    return Symbol(value)


def removed_version_id(key: str) -> Symbol:
    """Return the ID of the version that was last deleted permanently."""

    def value(scope: Scope) -> str:
        wanted = _full_key(scope.bucket, key)
        return _nth([one for name, one in scope.bucket.removed if name == wanted], -1)

    return Symbol(value)


def modified(key: str, offset_s: int = 0) -> Symbol:
    """Return the Last-Modified header that an earlier read has received."""

    def value(scope: Scope) -> object:
        reported = _version(scope, key, -1).timing.reported
        return _known(reported.get("header")) + timedelta(seconds=offset_s)

    return Symbol(value)


def part_number(key: str, number: int) -> Symbol:
    """Return a part number for a read, if AWS defines the object's parts."""

    def value(scope: Scope) -> int:
        parts = _version(scope, key, -1).parts
        if parts is None or list(parts) != list(range(1, len(parts) + 1)):
            raise Unresolved
        return number

    return Symbol(value)


def upload_id(key: str, index: int = -1) -> Symbol:
    """Return the ID of an upload, which may have ended."""
    return Symbol(lambda scope: _upload(scope, key, index).id)


def part_list(
    key: str, numbers: Sequence[int] | None = None, index: int = -1, **first_part: Any
) -> Symbol:
    """Return the parts for CompleteMultipartUpload, by default all parts of the upload."""

    def value(scope: Scope) -> object:
        upload = _upload(scope, key, index)
        is_overtaken = scope.bucket.changed_s.get(upload.key, 0) > upload.timing.started_s
        if upload.is_open and is_overtaken and scope.bucket.is_protected:
            raise Unresolved  # The model of protections follows only one order of the versions.
        entries = []
        for number in sorted(upload.parts) if numbers is None else numbers:
            part = upload.parts.get(number)
            entries.append({"PartNumber": number, "ETag": part.etag if part else WRONG_ETAG})
            if part and upload.algorithm:
                checksum = checksum_of(upload.algorithm, part.content.body)
                entries[-1][f"Checksum{upload.algorithm}"] = checksum
        changes = resolve(first_part, scope)
        return {"Parts": [entry | changes for entry in entries[:1]] + entries[1:]}

    return Symbol(value)


def named(key: str, index: int | None = None) -> dict[str, Symbol]:
    """Return the source of a copy or an entry of DeleteObjects, optionally with a version ID."""
    return {"Key": full_key(key)} | ({} if index is None else {"VersionId": version_id(key, index)})
