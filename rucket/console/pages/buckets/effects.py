"""Describes the bucket settings that would delete, publish or lock data.

The descriptions come from the document that is about to be stored, so forms and XML editors ask the
same questions. An effect that the stored document already has needs no new confirmation.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final
from xml.etree.ElementTree import Element

from rucket.console.api import parse_xml
from rucket.console.confirmation import Confirmation
from rucket.console.formatting import format_plural
from rucket.model.errors import MalformedPolicy
from rucket.policy.actions import OBJECT_ACTIONS
from rucket.policy.bucket_policy import Effect, check_policy, read_policy, read_statements

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

PUBLIC_ACCESS_OPTIONS: Final = {
    "BlockPublicAcls": ("Block new public ACLs", "Rejects requests that set a public ACL."),
    "IgnorePublicAcls": ("Ignore public ACLs", "Existing public ACLs grant nothing."),
    "BlockPublicPolicy": ("Block new public policies", "Rejects a bucket policy that is public."),
    "RestrictPublicBuckets": (
        "Restrict public policies",
        "While the policy is public, only the bucket's own account has access.",
    ),
}
"""The label and the explanation of each option of the public access block."""

_EFFECTS_SHOWN_MAX: Final = 8
_PUBLIC_GROUPS: Final = {
    "AllUsers": "Anyone, even without credentials,",
    "AuthenticatedUsers": "Every user of every account",
}
_PERMISSIONS: Final = {
    "READ": "list the objects",
    "WRITE": "upload, overwrite and delete objects",
    "READ_ACP": "read the ACL",
    "WRITE_ACP": "change the ACL",
    "FULL_CONTROL": "list, upload, overwrite and delete objects, and change the ACL",
}
_VERBS: Final = {
    "s3:GetObject": "download objects",
    "s3:ListBucket": "list objects",
    "s3:PutObject": "write objects",
    "s3:DeleteObject": "delete objects",
}


def confirmation_for(bucket: str, subresource: str, old: str, new: str) -> Confirmation | None:
    """Returns the question to ask before `new` replaces `old`. Either document may be empty.

    Raises:
        ParseError: An XML document is malformed.
    """
    if subresource == "policy":
        return _policy(bucket, old.encode(), new.encode())
    if subresource not in _XML_CHANGES:
        return None
    before, after = (parse_xml(text) if text else Element("None") for text in (old, new))
    return _XML_CHANGES[subresource](before, after)


def _ask(title: str, effects: list[str], label: str) -> Confirmation | None:
    shown = effects[:_EFFECTS_SHOWN_MAX]
    if hidden_count := len(effects) - len(shown):
        shown.append(f"The change has {format_plural(hidden_count, 'more effect')} of this kind.")
    return Confirmation(title, "\n\n".join(shown), label) if effects else None


def _added(old: Iterable[str], new: Iterable[str]) -> list[str]:
    known = set(old)
    return [effect for effect in dict.fromkeys(new) if effect not in known]


def _text(element: Element, path: str) -> str:
    return element.findtext(path, "").strip()


def _period(number: str, unit: str = "day") -> str:
    return f"{number} {unit}{'' if number == '1' else 's'}"


def _lifecycle(old: Element, new: Element) -> Confirmation | None:
    current = _added(_expirations(old), _expirations(new))
    previous = _added(_version_deletions(old), _version_deletions(new))
    neighbours = _added(_open_prefixes(old), _open_prefixes(new))
    title = "Delete previous versions?" if previous else "Expire more than one folder?"
    title = "Expire all objects?" if current else title
    return _ask(title, current + previous + neighbours, "Save rule")


def _open_prefixes(document: Element) -> Iterator[str]:
    """Describes each deleting rule whose prefix may have been meant as a folder."""
    for rule, _, _ in _enabled_rules(document):
        prefix = _text(rule, ".//Prefix")
        paths = "Expiration/Days", "Expiration/Date", "NoncurrentVersionExpiration/*"
        if prefix[-1:].isalnum() and any(_text(rule, path) for path in paths):
            yield (
                f"The prefix {prefix} also matches keys such as {prefix}-old/a and {prefix}.txt. "
                f"To select only the folder, cancel and enter {prefix}/."
            )


def _enabled_rules(document: Element) -> Iterator[tuple[Element, str, bool]]:
    """Yields each rule, its scope in words, and whether it has neither a prefix nor tags."""
    for rule in document.iterfind("Rule"):
        if _text(rule, "Status") != "Enabled":
            continue
        prefix = _text(rule, ".//Prefix")
        tags = sorted(f"{_text(tag, 'Key')}={_text(tag, 'Value')}" for tag in rule.iter("Tag"))
        scope = f"under {prefix}" if prefix else "in the bucket"
        limits = [f"tagged {tag}" for tag in tags]
        for word, name in (("larger", "GreaterThan"), ("smaller", "LessThan")):
            if size := _text(rule, f".//ObjectSize{name}"):
                limits.append(f"{word} than {_period(size, 'byte')}")
        if limits:
            scope += f" that is {' and '.join(limits)}"
        yield rule, scope, not prefix and not tags


def _expirations(document: Element) -> Iterator[str]:
    for rule, scope, is_whole_bucket in _enabled_rules(document):
        if date := _text(rule, "Expiration/Date"):
            yield f"From {date[:10]} on, every object {scope} expires, however new it is."
        elif is_whole_bucket and (days := _text(rule, "Expiration/Days")):
            yield (
                f"Every object {scope} expires {_period(days)} after its upload, including "
                "existing objects. Without versioning, an expired object is deleted permanently."
            )


def _version_deletions(document: Element) -> Iterator[str]:
    for rule, scope, _ in _enabled_rules(document):
        for action in rule.iterfind("NoncurrentVersionExpiration"):
            days = _text(action, "NoncurrentDays")
            kept = _text(action, "NewerNoncurrentVersions").lstrip("0")
            versions = f"all but the newest {kept} of the" if kept else "all"
            delay = f" {_period(days)} after they were replaced or deleted" if days else ""
            yield (
                f"For every object {scope}, {versions} previous versions are deleted "
                f"permanently{delay}. This includes existing versions."
            )


def _policy(bucket: str, old: bytes, new: bytes) -> Confirmation | None:
    try:
        if not new or not check_policy(new, bucket).is_public:
            return None
    except MalformedPolicy:
        return None  # The S3 API applies the same check, and explains the mistake.
    before: list[tuple[Effect, object, str]] = []
    with suppress(MalformedPolicy):
        before = list(_public_statements(old))
    after = list(_public_statements(new))
    effects = [each[2] for each in after if each[0] is Effect.ALLOW and each not in before]
    effects += [each[2] for each in before if each[0] is Effect.DENY and each not in after]
    return _ask("Allow public access?", effects, "Allow public access")


def _public_statements(document: bytes) -> Iterator[tuple[Effect, object, str]]:
    """Yields the statements that apply to everyone, each with its content and a description."""
    items, _ = read_statements(document)
    for item, statement in zip(items, read_policy(document).statements, strict=True):
        named = item.get("Resource") or item["NotResource"]
        resources = ", ".join([named] if isinstance(named, str) else named)
        resources = resources.replace("arn:aws:s3:::", "")
        scope = f"everything except {resources}" if statement.excludes_resources else resources
        actions = statement.effective_actions
        if not statement.excludes_resources and all(
            "/" in each.prefix for each in statement.resources
        ):
            actions &= OBJECT_ACTIONS
        content = actions, item.get("Condition")
        if statement.is_public:
            verbs = [verb for action, verb in _VERBS.items() if action in actions]
            if others := sorted(actions - _VERBS.keys()):
                verbs.append(
                    f"use {len(others)} other actions" if others[1:] else f"use {others[0]}"
                )
            listed = " and ".join(filter(None, (", ".join(verbs[:-1]), *verbs[-1:])))
            condition = " if the policy's conditions hold" if statement.conditions else ""
            text = f"{_PUBLIC_GROUPS['AllUsers']} can {listed} in {scope}{condition}."
            yield Effect.ALLOW, content, text
        elif statement.effect is Effect.DENY and (
            statement.principals.is_wildcard or statement.excludes_principals
        ):
            text = f"The Deny statement that limits public access to {scope} is changed or removed."
            yield Effect.DENY, content, text


def _acl(old: Element, new: Element) -> Confirmation | None:
    effects = _added(_public_grants(old), _public_grants(new))
    return _ask("Allow public access?", effects, "Allow public access")


def _public_grants(document: Element) -> Iterator[str]:
    for grant in document.iter("Grant"):
        group = _PUBLIC_GROUPS.get(_text(grant, "Grantee/URI").rpartition("/")[2])
        if group and (permission := _PERMISSIONS.get(_text(grant, "Permission"))):
            yield f"{group} can {permission}."


def enabled_blocks(document: Element) -> list[str]:
    """Returns the options that a public access block turns on."""
    return [name for name in PUBLIC_ACCESS_OPTIONS if _text(document, name).lower() == "true"]


def _public_access(old: Element, new: Element) -> Confirmation | None:
    lifted = _added(enabled_blocks(new), enabled_blocks(old))
    effects = [f'"{PUBLIC_ACCESS_OPTIONS[name][0]}" is turned off.' for name in lifted]
    if effects:
        effects.append("Policies or ACLs can then make data public, possibly at once.")
    return _ask("Stop blocking public access?", effects, "Turn off")


def _ownership(old: Element, new: Element) -> Confirmation | None:
    before, after = (_text(each, "Rule/ObjectOwnership") for each in (old, new))
    if before != "BucketOwnerEnforced" or after == before:
        return None
    text = "ACLs take effect again. Objects that have a public ACL can become public at once."
    return Confirmation("Enable ACLs?", text, "Enable ACLs")


def _versioning(_old: Element, new: Element) -> Confirmation | None:
    if _text(new, "Status") != "Suspended":
        return None
    text = (
        "Existing versions are kept, but objects that you upload from now on can be overwritten "
        "and deleted permanently."
    )
    return Confirmation("Suspend versioning?", text, "Suspend")


def _object_lock(old: Element, new: Element) -> Confirmation | None:
    effects = _added([_default_retention(old)], [_default_retention(new)])
    if _text(old, "ObjectLockEnabled"):
        return _ask("Change the default retention?", effects, "Save")
    effects.insert(0, "Object Lock cannot be turned off again.")
    return _ask("Enable Object Lock?", effects, "Enable")


def _default_retention(document: Element) -> str:
    mode, years = _text(document, ".//Mode"), _text(document, ".//Years")
    if not mode:
        return "New versions are no longer locked by default."
    period = _period(years, "year") if years else _period(_text(document, ".//Days"))
    if mode == "COMPLIANCE":
        limit = "Nobody can delete it earlier, not even the root user."
    else:
        limit = "Only users with a special permission can delete it earlier."
    return (
        f"Every new version is locked for {period}. {limit} Every upload then needs a checksum or "
        "a Content-MD5 header, so presigned uploads without one fail."
    )


def _replication(old: Element, new: Element) -> Confirmation | None:
    effects = [
        f"Objects are no longer replicated to {arn.rpartition(':')[2]}. The existing replicas are "
        "kept, but they no longer receive changes."
        for arn in _added(_destinations(new), _destinations(old))
    ]
    return _ask("Stop replicating?", effects, "Stop replicating")


def _destinations(document: Element) -> list[str]:
    return [_text(rule, "Destination/Bucket") for rule, _, _ in _enabled_rules(document)]


_XML_CHANGES: Final[dict[str, Callable[[Element, Element], Confirmation | None]]] = {
    "lifecycle": _lifecycle,
    "acl": _acl,
    "publicAccessBlock": _public_access,
    "ownershipControls": _ownership,
    "versioning": _versioning,
    "object-lock": _object_lock,
    "replication": _replication,
}
