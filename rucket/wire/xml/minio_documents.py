"""Rewrites MinIO's dialect of the XML bucket documents, for the import and for the S3 API.

A rewrite keeps the meaning that the document has on MinIO. Elements that Rucket cannot honor stay
in the document, so that the S3 API refuses them and the import reports them. MinIO ignores unknown
elements, but they stay too, because a lifecycle rule with a misspelled filter would delete every
object. The documents for tags, encryption and Object Lock need no rewrite.

Source: MinIO, ``internal/bucket`` and ``internal/event``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.wire.xml.configurations import CONFIGURATION_SIZE_BYTES_MAX
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.reader import Element, parse_document
from rucket.wire.xml.writer import document

if TYPE_CHECKING:
    from collections.abc import Callable

_FALSE: Final = frozenset({"0", "f", "false"})


def normalize_document(body: bytes, root_name: str) -> bytes:
    """Returns the S3 document that corresponds to a MinIO document.

    Raises:
        MalformedXML, MaxMessageLengthExceeded: See `parse_document`.
    """
    if (rewrite := _REWRITES.get(root_name)) is None:
        return body
    alias = _ALIASES.get(root_name)
    root = parse_document(body, root_name, CONFIGURATION_SIZE_BYTES_MAX, alias)
    rewrite(root)
    return document(root_name, _content(root))


def _content(element: Element) -> str:
    children = (f"<{each.name}>{_content(each)}</{each.name}>" for each in element.children)
    return escape(element.text) + "".join(children)


def _remove(parent: Element, name: str, matches: Callable[[Element], bool]) -> None:
    parent.children = [each for each in parent.children if each.name != name or not matches(each)]


def _rename(parent: Element, name: str, new_name: str) -> None:
    for child in parent.children_named(name):
        child.name = new_name


def _is_false(element: Element) -> bool:
    return not element.children and element.text.strip().lower() in _FALSE


def _is_empty(element: Element) -> bool:
    return not element.text.strip() and not element.children


def _has_no_values(element: Element) -> bool:
    names = ("Key", "Value")
    return not element.text.strip() and all(
        each.name in names and not each.text and not each.children for each in element.children
    )


def _versioning(root: Element) -> None:
    _rename(root, "MFADelete", "MfaDelete")
    _remove(root, "MfaDelete", _is_empty)
    _remove(root, "ExcludeFolders", _is_false)


def _lifecycle(root: Element) -> None:
    _remove(root, "ExpiryUpdatedAt", lambda _: True)
    for rule in root.children_named("Rule"):
        _lifecycle_filter(rule)
        for action in rule.children_named("Expiration"):
            _remove(action, "ExpiredObjectAllVersions", _is_false)
            if len(action.children) > 1:
                _remove(action, "ExpiredObjectDeleteMarker", _is_false)
        for action in rule.children_named("NoncurrentVersionExpiration"):
            _rename(action, "MaxNoncurrentVersions", "NewerNoncurrentVersions")


def _lifecycle_filter(rule: Element) -> None:
    """Leaves a rule with either a filter or the older prefix."""
    filters, prefixes = rule.children_named("Filter"), rule.children_named("Prefix")
    if not filters and not prefixes:
        rule.children.append(Element("Prefix"))  # minio-py cannot read an empty filter back.
    if len(filters) != 1:
        return
    (found,) = filters
    _remove(found, "And", _is_empty)
    _remove(found, "Tag", _has_no_values)
    _remove(rule, "Prefix", lambda each: not each.text and not each.children)
    conditions = next(iter(found.children_named("And")), found)
    has_prefix = any(each.children_named("Prefix") for each in (found, conditions))
    if (prefixes := rule.children_named("Prefix")) and not has_prefix:
        _remove(rule, "Prefix", lambda _: True)
        conditions.children += prefixes
        if conditions is found and len(found.children) > 1:
            found.children = [Element("And", children=found.children)]


def _notifications(root: Element) -> None:
    """Removes repeated rule IDs, which MinIO allows. The server then generates the IDs."""
    seen: set[str] = set()
    for rule in root.children_named("QueueConfiguration"):
        _remove(rule, "Id", lambda each: not each.text or each.text in seen)
        seen.update(each.text for each in rule.children_named("Id"))


_REWRITES: Final = {
    "LifecycleConfiguration": _lifecycle,
    "NotificationConfiguration": _notifications,
    "VersioningConfiguration": _versioning,
}
_ALIASES: Final = {"LifecycleConfiguration": "BucketLifecycleConfiguration"}
