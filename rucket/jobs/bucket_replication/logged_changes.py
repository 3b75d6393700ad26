"""Keeps the released location of these names available to scripts that import them."""

from rucket.service.bucket_replication.logged_changes import (
    ChangedRules,
    LoggedChange,
    PositionNote,
    affected_version,
    logged_change,
)

__all__ = ["ChangedRules", "LoggedChange", "PositionNote", "affected_version", "logged_change"]
