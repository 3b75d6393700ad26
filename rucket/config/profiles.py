"""The profiles that `server.profile` selects. A profile only changes the defaults of settings."""

from typing import Any, Final

SESSION_S_MAX: Final = 365 * 24 * 3600
"""The upper limit for `server.max_session_s`, which is also MinIO's limit."""

MINIO_PROFILE: Final[dict[str, dict[str, object]]] = {
    "notifications": {"record_requesters": True},
    "server": {
        "any_region": True,
        "aws_bucket_defaults": False,
        "cors_origins": ("*",),
        "expire_uploads": True,
        "filter_bucket_list": True,
        "idempotent_aborts": True,
        "ignore_acls": True,
        "max_session_s": SESSION_S_MAX,
        "minio_documents": True,
        "minio_tagging_status": True,
        "placeholder_roles": True,
        "require_lock_checksums": False,
        "strip_leading_slashes": True,
    },
}
"""The defaults for applications that were written for MinIO, by section."""


def with_profile(sections: dict[str, Any]) -> dict[str, Any]:
    """Adds the selected profile's defaults to unvalidated settings."""
    server = sections.get("server")
    if not isinstance(server, dict) or server.get("profile") != "minio":
        return sections
    return sections | {
        name: defaults | given
        for name, defaults in MINIO_PROFILE.items()
        if isinstance(given := sections.get(name, {}), dict)
    }
