"""The checksum that is kept with an object, and what it takes to compute it."""

from __future__ import annotations

import base64
import hashlib
import zlib
from collections import deque
from dataclasses import replace

import pytest

from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.data.upload_memory import MemoryCharge, UploadMemory
from rucket.wire.s3.protocol.body import (
    ChecksummedBody,
    IncomingBytes,
    RequestBody,
    parse_declared_digests,
)
from rucket.wire.sigv4.payload_hash import parse_payload_hash
from rucket.wire.sigv4.signature import SigningContext
from tests.unit.fakes import SETTINGS, FakeClock
from tests.unit.in_process_client import Transfer

DATA = b"eleven chars"
SHA256 = hashlib.sha256(DATA)
MD5 = hashlib.md5(DATA).digest()
DIGESTS = {
    "CRC32": base64.b64encode(zlib.crc32(DATA).to_bytes(4, "big")).decode(),
    "SHA256": base64.b64encode(SHA256.digest()).decode(),
    "MD5": base64.b64encode(MD5).decode(),
}


@pytest.mark.parametrize("algorithm", DIGESTS)
@pytest.mark.parametrize("payload_hash", ["UNSIGNED-PAYLOAD", SHA256.hexdigest()])
@pytest.mark.parametrize("declares_md5", [False, True], ids=["no md5", "md5"])
@pytest.mark.parametrize(
    "kept",
    [None, ChecksumAlgorithm.SHA256, ChecksumAlgorithm.MD5, ChecksumAlgorithm.CRC64NVME],
)
async def test_nothing_is_hashed_twice(
    algorithm: str, payload_hash: str, kept: ChecksumAlgorithm | None, *, declares_md5: bool
) -> None:
    """What headers promise, what the signature does and what is kept share their hashers, and each
    says the right thing.
    """
    headers = {
        "content-length": str(len(DATA)),
        f"x-amz-checksum-{algorithm.lower()}": DIGESTS[algorithm],
    }
    if declares_md5:
        headers["content-md5"] = base64.b64encode(MD5).decode()

    tasks = AsyncioTasks(1)
    context = SigningContext(b"", "", "", "", parse_payload_hash(payload_hash))
    transfer = Transfer(deque([DATA[:4], DATA[4:]]))
    settings = replace(SETTINGS, max_body_size_bytes=500)
    incoming = IncomingBytes(transfer.receive, headers, tasks, FakeClock(), settings)
    promises = parse_declared_digests(headers, context, checksum_covers_body=True)
    request_body = RequestBody(
        incoming, headers, context, promises, settings, tasks, MemoryCharge(UploadMemory())
    )
    body = ChecksummedBody(request_body, kept)
    while piece := await body.read():
        for hasher in body.hashers():
            hasher.update(piece)
    body.verify()

    digests = [hasher.digest() for hasher in body.hashers()]
    assert len(digests) == len(set(digests))
    assert body.md5 in body.hashers()
    assert body.md5.digest() == MD5
    assert body.response_checksum().value == DIGESTS[algorithm]
    assert body.checksum().algorithm == (algorithm if kept is None else kept.value)
    assert body.checksum().value == DIGESTS.get(body.checksum().algorithm, body.checksum().value)
