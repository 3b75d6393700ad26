"""Compares the plaintext of a version with the digests in its metadata."""

from __future__ import annotations

import binascii
from collections import deque
from typing import TYPE_CHECKING

from rucket.model.identifiers.imported_ids import is_imported
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.model.objects.encryption import has_md5_etag, hides_content
from rucket.model.records import REPLICA
from rucket.service.data.checksum_hashers import new_hasher

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.ports.disk import Buffer


class _Digest:
    """Computes a digest of all data, or a digest of the digests of the parts."""

    def __init__(
        self,
        name: str,
        algorithm: ChecksumAlgorithm,
        expected: str,
        encode: Callable[[bytes], str],
        part_sizes: Sequence[int] = (),
    ) -> None:
        self.name = name
        self._algorithm = algorithm
        self._expected = expected.partition("-")[0]
        self._encode = encode
        self._whole = new_hasher(algorithm)
        self._part = new_hasher(algorithm) if part_sizes else None
        self._remaining = deque(part_sizes)

    def update(self, data: Buffer) -> None:
        if self._part is None:
            self._whole.update(data)
            return
        view, remaining = memoryview(data), self._remaining
        while remaining and len(view) >= remaining[0]:
            self._part.update(view[: remaining[0]])
            self._whole.update(self._part.digest())
            self._part, view = new_hasher(self._algorithm), view[remaining.popleft() :]
        if remaining:
            self._part.update(view)
            remaining[0] -= len(view)

    def matches(self) -> bool:
        self.update(b"")  # Completes an object that consists of one empty part.
        return self._encode(self._whole.digest()) == self._expected


class VersionDigests:
    """Receives the plaintext of a version in order.

    Only digests that are known to describe the plaintext are used. A version with SSE-C or SSE-KMS
    has none that this region can compute.

    Args:
        presumes_etag: Whether to use an ETag that may not describe the plaintext, if there is no
            other digest. A match then proves the data, but a mismatch proves nothing.
    """

    def __init__(self, metadata: ObjectMetadata, *, presumes_etag: bool = False) -> None:
        self._digests = [] if hides_content(metadata.encryption) else _digests_of(metadata)
        if presumes_etag and not self._digests:
            sizes = [part.size_bytes for part in metadata.parts] if "-" in metadata.etag else []
            self._digests = [
                _Digest("ETag", ChecksumAlgorithm.MD5, metadata.etag, bytes.hex, sizes)
            ]

    @property
    def is_empty(self) -> bool:
        """Whether any data would pass."""
        return not self._digests

    def update(self, data: Buffer) -> None:
        """Adds the next bytes."""
        for digest in self._digests:
            digest.update(data)

    def mismatch(self) -> str:
        """Returns the name of a digest that the data does not match, or an empty string."""
        return next((each.name for each in self._digests if not each.matches()), "")


def _digests_of(metadata: ObjectMetadata) -> list[_Digest]:
    digests, checksum = [], metadata.checksum
    sizes = [part.size_bytes for part in metadata.parts]
    has_parts = bool(sizes) and sum(sizes) == metadata.size_bytes
    if checksum is not None:
        algorithm = ChecksumAlgorithm(checksum.algorithm)
        fields = f"{algorithm} checksum", algorithm, checksum.value, _base64
        if checksum.type == ChecksumType.COMPOSITE or "-" in checksum.value:
            digests += [_Digest(*fields, sizes)] if has_parts else []
        elif algorithm.is_crc or not (sizes or metadata.streams):
            digests.append(_Digest(*fields))
    etag = "ETag", ChecksumAlgorithm.MD5, metadata.etag, bytes.hex
    if has_md5_etag(metadata) and "-" not in metadata.etag:
        digests.append(_Digest(*etag))
    elif not digests and has_parts and metadata.etag.endswith(f"-{len(sizes)}"):
        # The multipart ETag of another store may have been computed from ciphertext.
        is_replica = metadata.replication_status.state == REPLICA
        is_foreign = is_replica or is_imported(metadata.version_id)
        digests += [] if is_foreign else [_Digest(*etag, sizes)]
    return digests


def _base64(digest: bytes) -> str:
    return binascii.b2a_base64(digest, newline=False).decode("ascii")
