"""Sample data for the object pages."""

import struct
import zlib
from datetime import UTC, datetime

from tests.console.servers import client_of
from tests.support.server import RucketProcess

_BASE = "/buckets/marketing/objects"
PAGES = [
    _BASE,
    f"{_BASE}?prefix=campaigns/&deleted=1",
    f"{_BASE}?prefix=drafts/",
    f"{_BASE}/rewind?time=2020-01-01T00:00:00Z",
    f"{_BASE}/search?q=launch",
    f"{_BASE}/unfinished",
    f"{_BASE}/details?key=hero-banner.png",
    f"{_BASE}/details?key=release-notes.md",
    f"{_BASE}/empty",
]
_NOTES = """# Spring release

## New
- Shared workspaces for teams of any size
- Offline mode on phones and tablets

## Fixed
- Exports no longer time out for large projects
"""
_SIZES = {
    "brand-guidelines.pdf": 482_113,
    "budget-2027.xlsx": 48_200,
    "launch-teaser.mp4": 2_400_000,
    "press-kit.zip": 1_130_000,
    "subscribers.csv": 91_420,
    "campaigns/launch-checklist.txt": 1_840,
    "campaigns/old-plan.pdf": 210_000,
    "campaigns/spring/launch-email.html": 14_300,
    "drafts/": 0,
    "photos/launch-event/stage.jpg": 320_000,
}


def png(width: int = 320, height: int = 180) -> bytes:
    """Returns an image with a gradient."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        checksum = struct.pack(">I", zlib.crc32(kind + data))
        return struct.pack(">I", len(data)) + kind + data + checksum

    rows = b"".join(b"\0" + bytes((70 + y * 180 // height, 90, 220)) * width for y in range(height))
    header = struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0)
    parts = chunk(b"IHDR", header), chunk(b"IDAT", zlib.compress(rows)), chunk(b"IEND", b"")
    return b"\x89PNG\r\n\x1a\n" + b"".join(parts)


def seed(server: RucketProcess) -> None:
    s3, bucket = client_of(server, "s3"), {"Bucket": "marketing"}
    s3.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    for key, size_bytes in _SIZES.items():
        s3.put_object(**bucket, Key=key, Body=bytes(size_bytes))
    s3.delete_object(**bucket, Key="campaigns/old-plan.pdf")
    s3.create_multipart_upload(**bucket, Key="videos/keynote.mp4")
    for length in (40, 110, None):
        s3.put_object(
            **bucket, Key="release-notes.md", Body=_NOTES[:length], ContentType="text/markdown"
        )
    s3.put_object(
        **bucket,
        Key="hero-banner.png",
        Body=png(1200, 600),
        ContentType="image/png",
        CacheControl="max-age=86400",
        Metadata={"department": "design"},
        Tagging="campaign=spring&status=approved",
        ObjectLockMode="GOVERNANCE",
        ObjectLockRetainUntilDate=datetime(2099, 6, 30, tzinfo=UTC),
    )
    s3.close()
