"""Headers and documents that request server-side encryption."""

from __future__ import annotations

import base64
import hashlib

_KEY = bytes(range(32))
_PREFIX = "x-amz-server-side-encryption-customer-"
SSE_C = {
    f"{_PREFIX}algorithm": "AES256",
    f"{_PREFIX}key": base64.b64encode(_KEY).decode(),
    f"{_PREFIX}key-md5": base64.b64encode(
        hashlib.md5(_KEY, usedforsecurity=False).digest()
    ).decode(),
}

HEADER = "x-amz-server-side-encryption"
BUCKET_ENCRYPTION = (
    '<ServerSideEncryptionConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule>'
    "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>{}</SSEAlgorithm>"
    "</ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled>"
    "</Rule></ServerSideEncryptionConfiguration>"
)
AES256 = BUCKET_ENCRYPTION.format("AES256").encode()
