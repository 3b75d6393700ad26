"""The supported storage classes.

Objects in most classes can be read immediately. Objects in an archive class can be read only after
a restore request, and clients that choose such a class rely on that behavior. An archive class is
available only if a device is configured for it. Source: S3 User Guide, "Understanding and managing
Amazon S3 storage classes".
"""

from __future__ import annotations

from typing import Final

DEFAULT_STORAGE_CLASS: Final = "STANDARD"
STORAGE_CLASSES: Final = frozenset(
    {
        DEFAULT_STORAGE_CLASS,
        "GLACIER_IR",
        "INTELLIGENT_TIERING",
        "ONEZONE_IA",
        "REDUCED_REDUNDANCY",
        "STANDARD_IA",
    }
)
ARCHIVE_CLASSES: Final = frozenset({"DEEP_ARCHIVE", "GLACIER"})

CLASSES_BY_COLDNESS: Final = (
    "STANDARD_IA",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
)
"""The storage classes that lifecycle rules can transition to, from warmest to coldest."""


def may_transition(storage_class: str, target_class: str) -> bool:
    """Whether a lifecycle rule may move an object from one storage class to another.

    The destination class must be colder.

    Source: S3 User Guide, "Transitioning objects using Amazon S3 Lifecycle", "Supported lifecycle
    transitions".
    """
    if storage_class not in CLASSES_BY_COLDNESS:
        return target_class in CLASSES_BY_COLDNESS
    if (storage_class, target_class) == ("ONEZONE_IA", "GLACIER_IR"):
        return False
    return target_class in CLASSES_BY_COLDNESS[CLASSES_BY_COLDNESS.index(storage_class) + 1 :]
