"""The names that Rucket creates in a data directory, on a device and in a backup target.

File managers, indexers and sync tools add their own entries to any directory. Such an entry is
*unrelated*. Rucket never reads, reports or deletes it. Every listing therefore passes the
directory's `Layout` to `Disk.list_directory`, and `tests/test_directory_listings.py` enforces this.

Each pattern must match a whole name, and must be as narrow as possible. A suffix alone would also
match ``._NAME`` and ``NAME (copy).SUFFIX``. Add every new file here.

The deployment tools send this module to their hosts, so it imports only the standard library.
"""

from __future__ import annotations

import enum
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping


class EntryKind(enum.Enum):
    """The type of a directory entry. `OTHER` includes symbolic links."""

    FILE = enum.auto()
    DIRECTORY = enum.auto()
    OTHER = enum.auto()


class Layout:
    """Rucket's own entries in one kind of directory.

    Attributes:
        files: A regular expression for the names of files, or an empty string if there are none.
        directories: The layout of each subdirectory, by a regular expression for its name.
    """

    def __init__(self, files: str = "", directories: Mapping[str, Layout] | None = None) -> None:
        self.files = files
        self.directories = dict(directories or {})
        self._match_file = re.compile(files or "(?!)").fullmatch
        self._children = [(re.compile(name), each) for name, each in self.directories.items()]

    def has_file(self, name: str) -> bool:
        """Returns whether Rucket creates a file with this name."""
        return self._match_file(name) is not None

    def subdirectory(self, name: str) -> Layout | None:
        """Returns the layout of a subdirectory, or None if Rucket does not create it."""
        return next((each for pattern, each in self._children if pattern.fullmatch(name)), None)

    def owns(self, name: str, kind: EntryKind) -> bool:
        """Returns whether an entry is Rucket's. A symbolic link may replace either kind."""
        if kind is not EntryKind.DIRECTORY and self._match_file(name):
            return True
        return kind is not EntryKind.FILE and self.subdirectory(name) is not None


def _hex(digit_count: int) -> str:
    return f"[0-9a-f]{{{digit_count}}}"


def _replaceable(files: str) -> str:
    """Adds the temporary name under which each file is written before it is renamed."""
    return rf"(?:{files})(?:\.new)?"


_BLOB_ID: Final = _hex(32)
_SEGMENT_ID: Final = _hex(12)
_SQLITE_SUFFIX: Final = "(?:-wal|-shm|-journal)?"

TEMPORARY_FILES: Final = Layout(rf"\.rucket-tmp-{_hex(24)}")
"""The unfinished files that any directory may have on a file system without ``O_TMPFILE``."""

# --- A device

BLOB_FILES: Final = Layout(_BLOB_ID)
BLOB_SHARDS: Final = Layout("", {_hex(2): Layout(_replaceable(_BLOB_ID))})
FOREIGN_BLOBS: Final = Layout("", {_hex(4): BLOB_SHARDS})
SEGMENTS: Final = Layout(rf"{_SEGMENT_ID}\.seg")
RELOCATION_MAPS: Final = Layout(_SEGMENT_ID)
MIRRORS: Final = Layout(rf"{_SEGMENT_ID}\.mirror")
MIRROR_DEVICES: Final = Layout("", {_hex(2): MIRRORS})
SUMMARIES: Final = Layout(f"(?:{_hex(4)})?{_SEGMENT_ID}")
_PACKED: Final = Layout(
    "",
    {
        _hex(1): SEGMENTS,
        "moved": Layout(_replaceable(RELOCATION_MAPS.files)),
        "mirrors": MIRROR_DEVICES,
        "summaries": Layout(_replaceable(SUMMARIES.files)),
    },
)
_QUARANTINE: Final = Layout(_replaceable(rf"{_BLOB_ID}(?:\.json)?"))
DEVICE: Final = Layout(
    _replaceable(r"(?:device|owner)\.json|probe|restoring|used-by-root"),
    {"files": BLOB_SHARDS, "foreign": FOREIGN_BLOBS, "packed": _PACKED, "quarantine": _QUARANTINE},
)

# --- A data directory

LOG_SEGMENTS: Final = Layout(r"[0-9]{10}\.wal")
SPARE_SEGMENTS: Final = Layout(r"spare-[0-9]+\.new")
LOG: Final = Layout(
    f"{LOG_SEGMENTS.files}|{SPARE_SEGMENTS.files}|COMPLETE|" + _replaceable(r"landmarks\.json")
)
REPLACED_LOGS: Final = Layout("", {"[1-9][0-9]{0,5}": LOG})
INDEX: Final = Layout(rf"(?:index|rebuilding|rebuilt|replaced)\.db{_SQLITE_SUFFIX}")
CHECKPOINTS: Final = Layout(r"[0-9]{20}\.ckpt")
UNFINISHED_CHECKPOINTS: Final = Layout(rf"{CHECKPOINTS.files}\.new")
CHECKPOINT_DIRECTORY: Final = Layout(rf"{CHECKPOINTS.files}(?:\.new|\.damaged)?")
METADATA: Final = Layout(
    _replaceable(r"(?:consensus|awaited-nodes)\.json"),
    {
        "wal|consensus": LOG,
        "index": INDEX,
        "checkpoints": CHECKPOINT_DIRECTORY,
        "seed": Layout(_replaceable("checkpoint")),
    },
)
"""The entries of a data directory that a repair or a move can set aside."""

KEYS: Final = Layout(r"sealing\.key|(?:encryption|rotation)\.json")
LOG_CURSORS: Final = Layout(r"(?:copies|events)\.json")
ACCESS_LOGS: Final = Layout(f"[0-9]{{15}}-{_hex(16)}")
BUCKET_SIZES: Final = Layout(r"[0-9]+\.v1")
_STATE: Final = Layout(
    _replaceable(r"(?:scrub|members|name|deletions|clock|damage|index-repair)\.json|garbage\.lock"),
    {
        "cursors": Layout(_replaceable(LOG_CURSORS.files)),
        "access-logs": ACCESS_LOGS,
        "history": Layout(
            r"(?:1h|24h|7d|30d)\.v1", {"buckets": Layout(_replaceable(BUCKET_SIZES.files))}
        ),
    },
)
WATERMARKS: Final = Layout(f"(?:gateway|backup)-{_hex(16)}")
DEVICE_FLAGS: Final = Layout(
    r"[0-9]+(?:\.[0-9]+)?\.(?:failed|lost|returned)|(?:registry|blobs)\.lock"
)
# Earlier releases kept the files of the Prometheus client's multiprocess mode here.
METRICS: Final = Layout(
    _replaceable(r"(?:status|monitor|kms-failures)\.json")
    + r"|(?:counter|histogram|summary|gauge_[a-z]+)_[0-9]+\.db"
)
BACKUP_SCRATCH: Final = Layout(rf"LOCK|rows\.db{_SQLITE_SUFFIX}|{CHECKPOINT_DIRECTORY.files}")
_RUN: Final = Layout(
    _replaceable(r"node\.sock|client\.json|jobs|repair|absent|peers|peer-space"),
    {"leases": WATERMARKS, "devices": DEVICE_FLAGS, "metrics": METRICS, "backup": BACKUP_SCRATCH},
)
DATA_DIRECTORY: Final = Layout(
    _replaceable(r"LOCK|reserve|(?:rucket|devices|database|consensus|awaited-nodes)\.json"),
    {
        **METADATA.directories,
        f"wal-repaired|consensus-(?:damaged|left)-{_hex(8)}": LOG,
        "wal-replaced": REPLACED_LOGS,
        f"moving-out|(?:damaged|forgotten|embedded|rolled-back)-{_hex(8)}": METADATA,
        "keys": Layout(_replaceable(KEYS.files) + r"|root\.secret"),
        "blobs": DEVICE,
        "quarantine": _QUARANTINE,
        "state": _STATE,
        "run": _RUN,
    },
)

# --- A disk of one machine with parity

MACHINE_DISK: Final = Layout(
    _replaceable(r"machine\.json") + "|replace",
    {r"node_data(?:\.new)?": DATA_DIRECTORY, "blobs_[1-9][0-9]?_[1-9][0-9]{0,5}": DEVICE},
)

# --- The user's state directory

SERVER_POINTERS: Final = Layout(_hex(32))

# --- Backups

BACKUP_SMALL_FILES: Final = Layout(_replaceable(rf"(?:rucket\.json|{KEYS.files})(?:-{_hex(8)})?"))
NODE_BACKUP: Final = Layout(
    _replaceable(r"LOCK|(?:manifest|devices)\.json"),
    {
        "checkpoints": CHECKPOINT_DIRECTORY,
        "blobs": DEVICE,
        "files": Layout(BACKUP_SMALL_FILES.files, {"keys": BACKUP_SMALL_FILES}),
    },
)
BACKUP_PIECES: Final = Layout(rf"{_BLOB_ID}(?:\.[1-9][0-9]{{0,8}})?")
BACKUP_SHARDS: Final = Layout("", {_hex(2): BACKUP_PIECES})
CLUSTER_BACKUP: Final = Layout(
    "LOCK",
    {
        "backups|unfinished": Layout(r"[0-9]{8}T[0-9]{6}\.[0-9]{3}Z"),
        "rows": Layout(_hex(64)),
        "blobs": BACKUP_SHARDS,
    },
)

# --- A directory that is not Rucket's yet

HOUSEKEEPING: Final = re.compile(
    r"lost\+found|aquota\.(?:user|group)|\.snapshots?|\.zfs|\.nfs[0-9a-f]+|\.fuse_hidden[0-9a-f]+"
    r"|\._.*|\.DS_Store|\.Apple(?:DB|Desktop|Double)|\.fseventsd|\.Spotlight-V100|\.TemporaryItems"
    r"|Icon\r|Network Trash Folder|Temporary Items|\.Trash.*|\.directory"
    r"|(?i:(?:eh)?thumbs\.db|desktop\.ini|\$recycle\.bin)|System Volume Information"
    r"|@eaDir|@tmp|@Recycle|@Recently-Snapshot|\.@__thumb|#recycle|#snapshot"
    r"|\.st(?:folder|ignore|versions)|\.sync|\.(?:git)?keep"
    rf"|{TEMPORARY_FILES.files}",
    re.DOTALL,
)
"""The names that file systems, file managers, NAS software and sync tools add on their own.

Rucket adopts only an empty directory as a device, a backup directory or the target of a restore,
because other content suggests a wrong path or a wrong disk. These names do not count as content.
"""
