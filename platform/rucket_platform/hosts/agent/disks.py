"""Inspects, retires and erases a node's directories when its disks are changed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.hosts.agent.ownership import require_owner
from rucket_platform.substrates import data_directories

if TYPE_CHECKING:
    from rucket_platform.hosts.agent.messages import (
        DiskContents,
        DisksRequest,
        Empty,
        EraseDisksRequest,
    )


def inspect(request: DisksRequest) -> DiskContents:
    """Report whether each directory is empty, used, retired or unreadable. Changes nothing."""
    return {"contents": {path: data_directories.content_of(path) for path in request["paths"]}}


def retire(request: DisksRequest) -> Empty:
    """Mark the directories as no longer needed."""
    require_owner(request["owner"])
    for path in request["paths"]:
        data_directories.retire(path)
    return {}


def erase(request: EraseDisksRequest) -> Empty:
    """Delete the contents of the directories that are marked as no longer needed."""
    require_owner(request["owner"])
    for path in request["paths"]:
        data_directories.erase(path, request["keep"])
    return {}
