"""The profiles that `server.profile` selects. A profile only changes the defaults of settings."""

from typing import Final

SESSION_S_MAX: Final = 365 * 24 * 3600
"""The upper limit for `server.max_session_s`, which is also MinIO's limit."""

MINIO_PROFILE: Final = {
    "any_region": True,
    "cors_origins": ("*",),
    "expire_uploads": True,
    "filter_bucket_list": True,
    "ignore_acls": True,
    "max_session_s": SESSION_S_MAX,
    "minio_tagging_status": True,
    "placeholder_roles": True,
    "require_lock_checksums": False,
    "strip_leading_slashes": True,
}
"""The defaults in ``[server]`` for applications that were written for MinIO."""
