"""Verifies the data of an imported version against the source's ETag and checksums."""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import BadDigest, IncompleteBody
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.model.records import Checksum, PartSummary, Stream
from rucket.service.data.checksum_hashers import new_hasher
from rucket.wire.s3.protocol.checksums import (
    combined_checksum,
    composite_checksum,
    full_object_checksum,
    parse_digest,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.objects.imports import PutVersion

_MD5_ETAG: Final = re.compile(r"([0-9a-f]{32})(?:-([0-9]+))?")


class Section(NamedTuple):
    """The digests of a contiguous range of a version's data. `md5` is empty if it is unknown."""

    size_bytes: int
    md5: bytes
    checksum: Checksum | None


class Verified(NamedTuple):
    """The metadata fields to store, and whether any digest of the source could be compared."""

    checksum: Checksum | None
    parts: tuple[PartSummary, ...]
    streams: tuple[Stream, ...]
    has_match: bool


class SectionHasher:
    """Hashes a version's data in one pass, separately for each part."""

    def __init__(self, change: PutVersion) -> None:
        parts = () if change.etag_is_md5 and "-" not in change.etag else change.parts
        self._sizes = [each.size_bytes for each in parts] or [change.size_bytes]
        checksum = change.checksum
        self._algorithm = None if checksum is None else ChecksumAlgorithm(checksum.algorithm)
        self._sections: list[Section] = []
        self._start_section()

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Adds the next bytes. Any excess is added to the last section."""
        view = memoryview(data)
        while len(self._sections) < len(self._sizes) - 1:
            missing_bytes = self._sizes[len(self._sections)] - self._size_bytes
            if missing_bytes > len(view):
                break
            self._hash(view[:missing_bytes])
            view = view[missing_bytes:]
            self._sections.append(self._section())
            self._start_section()
        self._hash(view)

    def digest(self) -> bytes:
        """Returns the MD5 of the current section."""
        return self._md5.digest()

    def sections(self) -> list[Section]:
        """Returns the digests of all data so far."""
        return [*self._sections, self._section()]

    def _start_section(self) -> None:
        self._size_bytes = 0
        self._md5 = hashlib.md5(usedforsecurity=False)
        self._hasher = None if self._algorithm is None else new_hasher(self._algorithm)

    def _hash(self, view: memoryview) -> None:
        self._size_bytes += len(view)
        self._md5.update(view)
        if self._hasher is not None:
            self._hasher.update(view)

    def _section(self) -> Section:
        checksum = None
        if self._algorithm is not None and self._hasher is not None:
            checksum = full_object_checksum(self._algorithm, self._hasher.digest())
        return Section(self._size_bytes, self.digest(), checksum)


def verify_sections(change: PutVersion, sections: Sequence[Section]) -> Verified:
    """Compares each digest of the source that can be derived from the sections.

    Raises:
        IncompleteBody, BadDigest: The data differs from the source's description.
    """
    sizes = [each.size_bytes for each in sections]
    if sum(sizes) != change.size_bytes:
        raise IncompleteBody(
            f"The version has {change.size_bytes} bytes in the source, but {sum(sizes)} arrived."
        )
    are_parts = sizes == [each.size_bytes for each in change.parts]
    has_etag_match = _verify_etag(change, sections, are_parts=are_parts)
    algorithm = "" if change.checksum is None else change.checksum.algorithm
    computed = [
        each.checksum for each in sections if each.checksum and each.checksum.algorithm == algorithm
    ]
    checksum = None
    if change.checksum is not None and computed:
        checksum = _verify_checksum(change.checksum, computed, sizes, are_parts=are_parts)
    parts = []
    for index, part in enumerate(change.parts):
        stored = Checksum(algorithm, part.checksum) if algorithm and part.checksum else None
        if are_parts and computed:
            stored = computed[index]
            _compare(
                f"{algorithm} of part {part.number}", part.checksum or stored.value, stored.value
            )
        parts.append(PartSummary(part.number, part.size_bytes, stored))
    has_match = has_etag_match or checksum is not None
    is_md5 = len(sections) == 1 and change.etag == sections[0].md5.hex()
    streams = () if is_md5 or parts else (Stream(b"", change.size_bytes),)  # See `has_md5_etag`.
    return Verified(checksum or change.checksum, tuple(parts), streams, has_match)


def _verify_etag(change: PutVersion, sections: Sequence[Section], *, are_parts: bool) -> bool:
    match = _MD5_ETAG.fullmatch(change.etag.lower()) if change.etag_is_md5 else None
    if match is None or not sections[0].md5:
        return False
    if match[2] is None and len(sections) == 1:
        computed = sections[0].md5.hex()
    elif match[2] == str(len(sections)) and (are_parts or len(sections) == 1):
        digests = b"".join(each.md5 for each in sections)
        computed = f"{hashlib.md5(digests, usedforsecurity=False).hexdigest()}-{match[2]}"
    else:
        return False
    _compare("ETag", match[0], computed)
    return True


def _verify_checksum(
    declared: Checksum, computed: Sequence[Checksum], sizes: Sequence[int], *, are_parts: bool
) -> Checksum | None:
    algorithm = ChecksumAlgorithm(declared.algorithm)
    digests = [parse_digest(algorithm, each.value) for each in computed]
    value, _, part_count = declared.value.partition("-")
    # Some stores report a composite checksum without its type or its part count.
    candidates = [composite_checksum(algorithm, digests)] if are_parts else []
    if not part_count and declared.type != ChecksumType.COMPOSITE:
        if len(computed) == 1:
            candidates.append(computed[0])
        elif algorithm.is_crc:
            candidates.append(combined_checksum(algorithm, list(zip(digests, sizes, strict=True))))
    for candidate in candidates:
        if candidate.value.partition("-")[0] == value:
            return candidate
    if candidates:
        _compare(declared.algorithm, declared.value, candidates[-1].value)
    return None


def _compare(name: str, declared: str, computed: str) -> None:
    if declared != computed:
        raise BadDigest(f"The source's {name} is {declared}, but the received data has {computed}.")
