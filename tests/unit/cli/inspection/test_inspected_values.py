"""What `rucket inspect` shows of values from disk."""

from __future__ import annotations

from rucket.cli.inspection.values import printable
from rucket.model.records import BucketInfo
from rucket.state.commands import PutBucketConfiguration
from tests.unit.state.applied_log import OWNER_ID, an_id

DOCUMENT = "<Rule>é</Rule>"


def test_documents_of_buckets_are_shown_as_text() -> None:
    """In rows and commands, whatever a document's name is."""
    bucket = BucketInfo(1, "b", OWNER_ID, 0, "", configurations={"encryption": DOCUMENT.encode()})
    command = PutBucketConfiguration(an_id(1), 1, "b", "encryption", DOCUMENT.encode())

    assert printable(bucket)["configurations"] == {"encryption": DOCUMENT}
    assert printable(command)["document"] == DOCUMENT
