"""Keeps a user or role from inheriting the grants of an earlier holder of its name. No I/O.

Before a user or role gives up its name, it is recorded as a former holder. The *generation* of a
name is a digest of its former holders, apart from the current holder. It is empty for the first
holder, and no two holders share a generation.

An Allow statement is stored with the generation of each name that it mentions, as ``ARN#DIGEST``,
and applies only to that generation. Unlike an ID, a generation is known before its user is created,
and a policy without generations is valid. A deletion changes no policy, so it cannot conflict with
a change to that policy in another region. Deny statements match by name.

Two regions can give one name to different holders, who then have the same generation. A store with
regions therefore names an existing holder as ``ARN#ID`` instead.

Source: IAM User Guide, "AWS JSON policy elements: Principal".
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.policy.requester import with_generation
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_name
from rucket.state.regions.entities import EntityKind, latest_or_present
from rucket.state.rows import Codec, find_user, qualified_user_name

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterator

    from rucket.ports.index import Snapshot

FORMER_HOLDER: Final = EntityKind(
    111,
    "former-name-holder",
    ("name", "principal_id"),
    Codec(bool),
    latest_or_present,
    GUARANTEES_VERSION,
)
"""Marks a user or role that has had a name. It has no effect while that holder keeps the name."""

DELETED_PREFIX: Final = "arn:aws:iam::aws:deleted/"
"""Starts an ARN that matches no principal."""

_DIGEST_LENGTH: Final = 16
_NAME: Final = r"([\w+=,.@-]+)"
_GENERATION: Final = r"(?:#(\w+))?"
_PRINCIPALS: Final = (
    re.compile(rf"(arn:aws:iam::([0-9]{{12}}):(user|role)/(?:.*/)?{_NAME}){_GENERATION}"),
    re.compile(rf"(arn:aws:sts::([0-9]{{12}}):assumed-(role)/{_NAME}/[^/#]+){_GENERATION}"),
)


class Name(NamedTuple):
    """The name of a user or role. `type` is ``user`` or ``role``."""

    account_id: str
    type: str
    name: str

    @property
    def key(self) -> str:
        """The owner of the name's `FORMER_HOLDER` entities."""
        return f"{self.account_id}/{self.type}/{self.name.lower()}"


class _Principal(NamedTuple):
    arn: str
    name: Name
    generation: str


def generation_of(snapshot: Snapshot, name: Name, holder_id: str) -> str:
    """Returns the generation of a name's holder, or of its next holder if `holder_id` is empty."""
    holder_ids = [each.key.name for each in FORMER_HOLDER.entities_of(snapshot, name.key)]
    others = " ".join(each for each in holder_ids if each != holder_id)
    return others and hashlib.sha256(others.encode()).hexdigest()[:_DIGEST_LENGTH]


def bind_generations(
    snapshot: Snapshot, document: bytes, skipped: Container[str] = (), *, to_ids: bool = False
) -> bytes:
    """Returns the stored form of a valid policy. The ARNs in `skipped` are left unchanged.

    With `to_ids`, a name that has a holder is bound to the holder's ID.
    """

    def bind(principal: _Principal) -> str:
        holder_id = _holder_id(snapshot, principal.name) if to_ids else ""
        return with_generation(principal.arn, holder_id or _current(snapshot, principal.name))

    return _rewrite(document, skipped, bind)


def resolve_generations(snapshot: Snapshot, stored: bytes, skipped: Container[str] = ()) -> bytes:
    """Returns a stored policy as clients see it, with earlier generations marked as deleted."""

    def resolve(principal: _Principal) -> str:
        current = _current(snapshot, principal.name)
        if principal.generation in (current, _holder_id(snapshot, principal.name) or current):
            return principal.arn
        return DELETED_PREFIX + "/".join(principal.name)

    return _rewrite(stored, skipped, resolve)


def find_abandoned_grant(snapshot: Snapshot, stored: bytes, document: bytes) -> str | None:
    """Returns an ARN whose grant a new policy would pass from a deleted holder to a future one."""
    abandoned = {
        each.name.key
        for each in _principals(stored)
        if each.generation != _current(snapshot, each.name) and not _holder_id(snapshot, each.name)
    }
    return next((each.arn for each in _principals(document) if each.name.key in abandoned), None)


def unheld_names(snapshot: Snapshot, document: bytes) -> dict[str, Name]:
    """Returns the names that a policy allows and that no IAM user or role has, by their ARNs."""
    return {it.arn: it.name for it in _principals(document) if not _holder_id(snapshot, it.name)}


def allowed_principals(policy: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the Principal elements of the Allow statements that have AWS principals."""
    return [
        statement["Principal"]
        for statement in as_list(policy["Statement"])
        if statement.get("Effect") == "Allow"
        and isinstance(statement.get("Principal"), dict)
        and "AWS" in statement["Principal"]
    ]


def as_list(value: Any) -> list[Any]:
    """Returns the values of a policy element, which may be a single value."""
    return value if isinstance(value, list) else [value]


def replace_principals(
    document: bytes, replace: Callable[[str], str], *, is_compact: bool = False
) -> bytes:
    """Replaces the AWS principals of Allow statements. An unchanged policy keeps its formatting."""
    policy, is_changed = json.loads(document), False
    for principal in allowed_principals(policy):
        names = [replace(name) for name in as_list(principal["AWS"])]
        is_changed |= names != as_list(principal["AWS"])
        principal["AWS"] = names if isinstance(principal["AWS"], list) else names[0]
    if not is_changed:
        return document
    if not is_compact:
        return json.dumps(policy).encode()
    text = json.dumps(policy, separators=(",", ":"), ensure_ascii=False)
    return text.encode(errors="backslashreplace")  # An old policy may have an unpaired surrogate.


def _rewrite(
    document: bytes, skipped: Container[str], rewrite: Callable[[_Principal], str]
) -> bytes:
    def replace(text: str) -> str:
        principal = None if text in skipped else _parse(text)
        return text if principal is None else rewrite(principal)

    return replace_principals(document, replace, is_compact=True)  # Policies have a size limit.


def _principals(document: bytes) -> Iterator[_Principal]:
    for element in allowed_principals(json.loads(document)):
        yield from filter(None, map(_parse, as_list(element["AWS"])))


def _parse(text: str) -> _Principal | None:
    for pattern in _PRINCIPALS:
        if match := pattern.fullmatch(text):
            return _Principal(match[1], Name(match[2], match[3], match[4]), match[5] or "")
    return None


def _current(snapshot: Snapshot, name: Name) -> str:
    return generation_of(snapshot, name, _holder_id(snapshot, name))


def _holder_id(snapshot: Snapshot, name: Name) -> str:
    if name.type == RecordType.ROLE:
        role = find_by_name(snapshot, name.account_id, RecordType.ROLE, name.name)
        return "" if role is None else role.record_id
    user = find_user(snapshot, qualified_user_name(name.account_id, name.name))
    return "" if user is None else user.canonical_id
