"""Decoders of what other regions say: they have shown who they are, but may run another version."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.model.grant_order import DeliveryProgress, GrantOrder
from rucket.model.messages import comparison_messages as comparison
from rucket.model.messages.region_messages import (
    Batch,
    BatchResponse,
    MalformedMessageError,
    RegionHandshake,
    Result,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentKey,
    SentRemoval,
    SentUser,
    SentVersion,
    UploadRequest,
    UploadState,
    decode_message,
    decode_piece,
    encode_message,
    encode_piece,
)
from rucket.model.records import BucketState, Tombstone, VersionName
from tests.fuzz.decoder import Decoder
from tests.golden.values import BUCKET, ENTITY, HLC, ID, METADATA, USER

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import Record

BATCH = Batch(
    "eu",
    (BucketState("bucket", BUCKET, HLC, HLC, {"cors": HLC}), BucketState("gone", None, HLC)),
    (
        SentVersion(0, "key", METADATA, b"data", ID, SentKey(ID, 65_536, bytes(32))),
        SentRemoval("bucket", "key", VersionName(HLC, ID), Tombstone(HLC, "eu", {"us": HLC})),
        SentUser("alice", USER, HLC, facts=(ENTITY,)),
        SentEntity(ENTITY),
        SentAccessKey("ALICEKEY", "alice", "secret", HLC, HLC),
        SentBucket(1),
    ),
)
_RANGE = comparison.KeyRange(comparison.Section.VERSIONS, "bucket", b"a", b"b")
_TRIGGER = comparison.Trigger(
    ID, comparison.Resolution(keeps=True, bucket="b", key="k", version_id="", expires_ms=1)
)
_GAP = comparison.Gap("bucket", "key", "null", HLC, 1, is_delete_marker=False)
_REPORT = comparison.PassReport(HLC, HLC, ID, (ID, ID), gaps=(_GAP,))
MESSAGES: dict[str, Record] = {
    "greeting": RegionHandshake(1, "eu", "eu", 1_790_000_000_000),
    "batch": BATCH,
    "restrictions": Batch(
        "eu", (), (), order=GrantOrder(1, DeliveryProgress(HLC, {"b": HLC}, {HLC: 1}), (HLC,))
    ),
    "answer": BatchResponse((Result.TAKEN, Result.WANTED), 7),
    "upload-request": UploadRequest("name", METADATA),
    "upload-state": UploadState(ID, (1, 2, 60_000)),
    "compare-request": comparison.CompareRequest("eu", comparison.RangeDigest(_RANGE, ID)),
    "compare-reply": comparison.CompareReply(
        "eu", ID, comparison.PeerStatus(1, HLC, _TRIGGER, HLC, _REPORT)
    ),
}


def _check(kind: type[Record]) -> Callable[[bytes], None]:
    def check(data: bytes) -> None:
        with suppress(MalformedMessageError):
            message = decode_message(data, kind)
            assert decode_message(encode_message(message), kind) == message

    return check


def check_piece(data: bytes) -> None:
    """A piece of a large object."""
    with suppress(MalformedMessageError):
        piece = decode_piece(data)
        assert decode_piece(encode_piece(piece)) == piece


REGION_MESSAGES = [
    *(
        Decoder(f"region-{name}", _check(type(message)), (encode_message(message),))
        for name, message in MESSAGES.items()
    ),
    Decoder("region-piece", check_piece, (encode_piece(b"piece"), encode_piece(b"x" * 1000))),
]
