"""The messages with which regions check and refetch object data. Performs no I/O.

They travel inside the requests and responses of `rucket.model.messages.comparison_messages`.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from rucket.model.records import Hlc, Record, VersionName

READ_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024
"""A multiple of every chunk size of encrypted objects."""

_Count = Annotated[int, msgspec.Meta(ge=0)]


class CheckRequest(Record, frozen=True):
    """A request that every region checks its stored data.

    Attributes:
        hlc: identifies the request. It is 0 if there has been no request.
        bytes_per_s_max: the read rate limit in each region, or 0 for no limit.
    """

    hlc: Hlc = 0
    bytes_per_s_max: _Count = 0


class CheckStatus(Record, frozen=True):
    """A region's side of one kind of check.

    Attributes:
        request: the region's own latest request.
        completed_hlc: the recipient's latest request that the region has completed.
        started_hlc: the recipient's request that the counts below belong to.
        damaged_count: the versions that failed the check, including those refetched since.
    """

    request: CheckRequest = CheckRequest()
    completed_hlc: Hlc = 0
    started_hlc: Hlc = 0
    checked_bytes: _Count = 0
    total_bytes: _Count = 0
    damaged_count: _Count = 0


class DataStatus(Record, frozen=True):
    """What a region knows about its own object data.

    Attributes:
        presence: the check that every blob exists.
        digests: the check that reads every version and compares it with its digests.
        lost_count: the versions that the region cannot read, plus the blobs that it suspects.
        is_fetching: whether the region has yet to try to refetch some of those versions.
        reason: why the first lost version could not be refetched.
        is_paused: whether an operator has paused the checks and the refetching.
    """

    presence: CheckStatus = CheckStatus()
    digests: CheckStatus = CheckStatus()
    lost_count: _Count = 0
    is_fetching: bool = False
    reason: str = ""
    is_paused: bool = False


class DataRead(Record, frozen=True, tag=4):
    """Requests a range of a version's data.

    The range refers to the plaintext, because each region may encrypt a version differently. With
    SSE-C and SSE-KMS, all regions store the same ciphertext, and the range refers to that.

    Attributes:
        identity: a hash of the fields that describe the data, which the receiver must share.
    """

    bucket: str
    key: str
    version: VersionName
    identity: bytes
    offset: _Count
    size_bytes: Annotated[int, msgspec.Meta(ge=1, le=READ_SIZE_BYTES_MAX)]


class DataReply(Record, frozen=True, tag=4):
    """The response to a `DataRead`.

    Attributes:
        crc: the CRC32C of `data`.
        failure: why the region cannot supply the data, or an empty string.
    """

    data: bytes = b""
    crc: int = 0
    failure: str = ""
