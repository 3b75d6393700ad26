"""The bucket policies that the setting ``anonymous`` stands for."""

from typing import Any, Final

_READ: Final = ("s3:GetObject",)
_WRITE: Final = (
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
)
_LOCATE: Final = ("s3:GetBucketLocation",)
ANONYMOUS_ACTIONS: Final = {
    "read": (_LOCATE, _READ),
    "download": ((*_LOCATE, "s3:ListBucket"), _READ),
    "upload": ((*_LOCATE, "s3:ListBucketMultipartUploads"), _WRITE),
    "public": ((*_LOCATE, "s3:ListBucket", "s3:ListBucketMultipartUploads"), (*_READ, *_WRITE)),
}
"""The bucket actions and object actions allowed at each anonymous access level.

All levels except ``read`` have the same names and actions as in ``mc anonymous set``.
"""


def anonymous_policy(bucket: str, access: str) -> dict[str, Any]:
    """Builds the bucket policy that grants the given access level to anonymous users."""
    arn = f"arn:aws:s3:::{bucket}"
    statements = [
        {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [resource]}
        for actions, resource in zip(ANONYMOUS_ACTIONS[access], (arn, f"{arn}/*"), strict=True)
    ]
    return {"Version": "2012-10-17", "Statement": statements}
