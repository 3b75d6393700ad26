"""Removes the features that Rucket lacks from the XML settings of a MinIO bucket.

The S3 API refuses these features, whereas the import reports them. Each function takes a document
that `rucket.wire.xml.minio_documents` has normalized, and describes its changes in `notes`. It
returns False if nothing remains to be imported.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from xml.etree.ElementTree import Element, tostring

from rucket.model.buckets.configurations import LifecycleRule
from rucket.model.buckets.notifications import is_delivered
from rucket.model.errors import S3Error
from rucket.validation.lifecycle import check_lifecycle_rule
from rucket.wire.xml.configurations import read_configuration

if TYPE_CHECKING:
    from collections.abc import Callable

_TARGET_TYPES: Final = ("webhook", "kafka", "amqp", "nats", "redis", "mqtt")
_LIFECYCLE_EXTENSIONS: Final = {
    "Transition": "Rucket has no remote tiers, so the objects stay in their storage class",
    "NoncurrentVersionTransition": "Rucket has no remote tiers, so old versions are not moved",
    "DelMarkerExpiration": "use NoncurrentVersionExpiration and ExpiredObjectDeleteMarker instead",
    "AllVersionsExpiration": "use Expiration and NoncurrentVersionExpiration instead",
    "Expiration/ExpiredObjectAllVersions": "the rule now expires only the current version",
}


def serialize(root: Element) -> bytes:
    """Encodes a document."""
    return tostring(root, encoding="unicode").encode()


def canonical(element: Element) -> tuple[object, ...]:
    """Returns a canonical form of a document, so that equivalent documents compare equal.

    Elements are sorted. Empty elements and elements added by the server are left out.
    """
    children = [
        canonical(child)
        for child in element
        if child.tag not in ("Id", "ID", "BucketKeyEnabled", "BlockedEncryptionTypes")
    ]
    present = sorted((child for child in children if child[1:] != ("", ())), key=repr)
    return element.tag, "" if len(element) else element.text or "", tuple(present)


def _convert_versioning(root: Element, notes: list[str]) -> bool:
    for element in list(root):
        if element.tag != "Status":
            root.remove(element)
        if element.tag in ("ExcludedPrefixes", "ExcludeFolders"):
            excluded = element.findtext("Prefix") or "folders"
            notes.append(
                f"Rucket cannot exclude {excluded} from versioning, so these objects will also "
                "be versioned. A lifecycle rule can remove their old versions."
            )
    return bool(root.findtext("Status"))


def _convert_lifecycle(root: Element, notes: list[str]) -> bool:
    for rule in list(root):
        if rule.tag != "Rule" or not _convert_rule(rule, notes):
            root.remove(rule)
    return len(root) > 0


def _convert_rule(rule: Element, notes: list[str]) -> bool:
    """Removes unsupported actions from a lifecycle rule, and returns whether to keep the rule.

    A rule with an unknown filter is skipped, because dropping the filter would make the rule delete
    more objects.
    """
    name = f"Rule {rule.findtext('ID', '')}"
    for path, consequence in _LIFECYCLE_EXTENSIONS.items():
        parent, _, tag = path.rpartition("/")
        for container in rule.findall(parent or "."):
            for element in container.findall(tag):
                container.remove(element)
                notes.append(f"{name}: {tag} was left out; {consequence}.")
    try:
        parsed = read_configuration(serialize(rule), "Rule", LifecycleRule)
        check_lifecycle_rule(lambda _: False, parsed)
    except S3Error as error:
        notes.append(f"{name} was left out, because Rucket does not accept it: {error}")
        return False
    return True


def _convert_notifications(root: Element, notes: list[str]) -> bool:
    for rule in list(root):
        target = rule.findtext("Queue", "")
        if target.rpartition(":")[2] not in _TARGET_TYPES:
            notes.append(
                f"The notification rule for {target or rule.tag} was left out. Rucket supports "
                f"only these targets: {', '.join(_TARGET_TYPES)}."
            )
            root.remove(rule)
            continue
        for event in rule.findall("Event"):
            if not is_delivered(event.text or ""):
                notes.append(f"Rucket does not send {event.text} events to {target}.")
                rule.remove(event)
        for queue in rule.findall("Queue"):  # Rucket ignores the region and does not list it.
            queue.text = ":".join(["arn:minio:sqs:", *target.split(":")[-2:]])
        if rule.find("Event") is None:
            root.remove(rule)
    return len(root) > 0


def _unchanged(root: Element, _notes: list[str]) -> bool:
    return canonical(root)[2] != ()


CONVERSIONS: Final[dict[str, tuple[str, Callable[[Element, list[str]], bool]]]] = {
    "versioning.xml": ("versioning", _convert_versioning),
    "object-lock.xml": ("object-lock", _unchanged),
    "bucket-encryption.xml": ("encryption", _unchanged),
    "tagging.xml": ("tagging", _unchanged),
    "lifecycle.xml": ("lifecycle", _convert_lifecycle),
    "notification.xml": ("notification", _convert_notifications),
}
"""The S3 subresource and conversion function for each file, in the required import order."""
