"""The tags that bind the users and roles of a stored Allow statement to IDs.

A stored policy is the client's text, with a tag after the ARN of each allowed user or role:

``ARN#ID``
    The grant applies to the holder of the name who has this ID.
``ARN`` or ``ARN#DIGEST``
    A legacy grant of an earlier release (`rucket.state.iam.legacy_grants`).
``ARN#=ID`` or ``ARN#DIGEST#=ID``
    A legacy grant that an upgrade has bound. The upgrade only appends text, so the result wins
    against the original if regions merge two values with the same timestamp.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

NOBODY: Final = "0"
"""Replaces the ID if the name had no holder. It loses a tie against every ID."""

FORMER: Final = "00"
"""Replaces the ID if the holder had given up the name before the grant was bound."""

_NAME: Final = r"([\w+=,.@-]+)"
_TAGS: Final = r"(?:#(\w+))?(?:#=(\w+))?"
_PRINCIPALS: Final = (
    re.compile(rf"(arn:aws:iam::([0-9]{{12}}):(user|role)/(?:.*/)?{_NAME}){_TAGS}"),
    re.compile(rf"(arn:aws:sts::([0-9]{{12}}):assumed-(role)/{_NAME}/[^/#]+){_TAGS}"),
)
_DIGEST: Final = re.compile(r"(?:[0-9a-f]{16})?")
_JSON_STRING: Final = re.compile(rb'"(?:[^"\\]|\\.)*"')


class Name(NamedTuple):
    """The name of a user or role. `type` is ``user`` or ``role``."""

    account_id: str
    type: str
    name: str


class TaggedPrincipal(NamedTuple):
    """A user, role or role session in an Allow statement.

    Attributes:
        text: The ARN with its tags.
        holder_id: An ID, `NOBODY` or `FORMER`. Empty for a legacy grant that is not bound yet.
        digest: The digest of a legacy grant, if it has one.
    """

    text: str
    arn: str
    name: Name
    holder_id: str
    digest: str


def with_tag(arn: str, tag: str) -> str:
    """Returns the name by which a stored Allow statement refers to one holder of an ARN."""
    return f"{arn}#{tag}" if tag else arn


def parse_principal(text: str) -> TaggedPrincipal | None:
    """Returns None for a principal that is not a user, a stored role or a session of one."""
    for pattern in _PRINCIPALS:
        if match := pattern.fullmatch(text):
            name, tag = Name(match[2], match[3], match[4]), match[5] or ""
            if _DIGEST.fullmatch(tag):
                return TaggedPrincipal(text, match[1], name, match[6] or "", tag)
            return TaggedPrincipal(text, match[1], name, tag, "")
    return None


def matched_name(text: str) -> str:
    """Returns a principal as requests are matched against it. An upgraded tag becomes ``#ID``."""
    principal = parse_principal(text) if "#=" in text else None
    return text if principal is None else with_tag(principal.arn, principal.holder_id)


def upgraded(principal: TaggedPrincipal, holder_id: str) -> str:
    """Returns the text that binds a legacy grant."""
    return f"{principal.text}#={holder_id}"


def before_upgrade(document: bytes) -> bytes:
    """Returns a stored policy as it was before its legacy grants were bound."""
    if b"#=" not in document:
        return document
    return rewrite_principals(document, lambda it: re.sub(r"#=\w+\Z", "", it.text))


def allowed_principals(document: bytes) -> list[TaggedPrincipal]:
    """Returns the users, roles and role sessions that a valid policy allows."""
    texts = (text for text in _strings(json.loads(document)) if text is not None)
    return [principal for text in texts if (principal := parse_principal(text))]


def rewrite_principals(document: bytes, rewrite: Callable[[TaggedPrincipal], str]) -> bytes:
    """Rewrites the `allowed_principals` of a valid policy, and keeps all its other bytes."""
    texts = _strings(json.loads(document))

    def replace(match: re.Match[bytes]) -> bytes:
        literal, old = match[0], next(texts)
        if old is None or (principal := parse_principal(old)) is None:
            return literal
        new = rewrite(principal)
        # The ARN keeps the client's escape sequences, such as an escaped slash.
        ending = old.removeprefix(principal.arn).encode() + b'"'
        if new.startswith(principal.arn) and literal.endswith(ending):
            return literal.removesuffix(ending) + new.removeprefix(principal.arn).encode() + b'"'
        return json.dumps(new).encode()

    return _JSON_STRING.sub(replace, document)


def _strings(
    value: Any, path: tuple[str, ...] = (), *, allows: bool = False
) -> Iterator[str | None]:
    """Yields one item for each key and string of a policy, in the order of the text.

    The item is the string if it is an AWS principal of an Allow statement, and otherwise None.
    """
    if isinstance(value, str):
        yield value if allows and path == ("Statement", "Principal", "AWS") else None
    elif isinstance(value, list):
        for each in value:
            yield from _strings(each, path, allows=allows)
    elif isinstance(value, dict):
        if path == ("Statement",):
            allows = value.get("Effect") == "Allow"
        for key, each in value.items():
            yield None
            yield from _strings(each, (*path, key), allows=allows)
