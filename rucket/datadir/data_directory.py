"""The layout and identity of the data directory.

::

    LOCK                 locked by the supervisor of the server that uses the directory
    rucket.json          format_version, node ID, creation time and a checksum
    keys/sealing.key     the 32-byte key that encrypts secrets, unless one is configured
    keys/rotation.json   the sealing keys of all secrets, while the cluster secret is being changed
    keys/encryption.json the IDs of the master keys that objects may be encrypted under
    database.json        the database that stores the metadata, instead of wal/ and checkpoints/
    wal/                 the write-ahead log
    wal-repaired/        a new log that `rucket repair log` is writing
    wal-replaced/        old segments that a repair has moved aside
    consensus/           the node's Raft log and vote
    consensus.json       the last known state of the other nodes' Raft logs
    awaited-nodes.json   the nodes that must return after a cancelled move into a database
    consensus-damaged-*/ corrupt or incomplete Raft logs
    damaged-*/           corrupt metadata that was set aside and replaced
    seed/                a snapshot from another node that is about to be installed
    index/index.db       the index
    checkpoints/         all index rows at two positions of the log
    devices.json         the registry of blob devices
    blobs/               device 0, which stores object data
    quarantine/          corrupt blobs, each with a report
    state/scrub.json     the scrubber's position
    state/members.json   the cluster nodes found by discovery
    state/name.json      this node's name among those nodes
    state/clock.json     the last time at which the clock was trusted
    state/deletions.json  the log position up to which deletions have been repeated
    state/damage.json    a request to set aside corrupt metadata
    state/index-repair.json  the progress of an automatic index repair
    state/cursors/       the positions of log consumers
    state/access-logs/   undelivered bucket access logs
    state/history/       the history of requests, capacity and bucket sizes
    state/garbage.lock   locked by backups to suspend garbage collection
    run/                 sockets and status of the running server, cleared on every start
"""

from __future__ import annotations

import json
import logging
import posixpath
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model import layout
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import (
    ConfigurationError,
    CorruptionError,
    DataDirectoryError,
    DeviceError,
    StorageFullError,
)
from rucket.model.formats import unknown_format
from rucket.model.rotating_key import accepted_keys, rotating_key
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, PREVIOUS_CLUSTER_VERSION
from rucket.store.blobs.devices.device_preparation import DevicePaths
from rucket.store.empty_directories import list_content
from rucket.store.small_documents import (
    DocumentFormat,
    create_small_file,
    read_small_file,
    replace_small_file,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random

DATA_DIRECTORY_FORMAT_VERSION = NEWEST_CLUSTER_VERSION
"""The data directory format for the newest cluster version. The first release used format 1.

Startup upgrades the directory to this format unless upgrades are finalized manually. Earlier
releases refuse an upgraded directory.
"""
_KNOWN_FORMAT_VERSIONS = range(1, DATA_DIRECTORY_FORMAT_VERSION + 1)
SEALING_KEY_SIZE_BYTES = 32
LOCK_NAME = "LOCK"

_logger = logging.getLogger(__name__)


def _checksum(fields: dict[str, object]) -> int:
    return crc32c(json.dumps(fields, sort_keys=True).encode())


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """The content of ``rucket.json``.

    Attributes:
        made_for: normally 0. If the directory was created in an older format to allow a rollback,
            this is the newest cluster version supported by the release that created it.
    """

    format_version: int
    node_id: str
    created_ms: int
    made_for: int = 0

    @property
    def announced_version(self) -> int:
        """The newest cluster version that this node allows.

        While a rollback is possible, this is the version of the previous release. An older
        directory allows that version too, because this release cannot serve an older store.
        """
        allows_rollback = max(self.format_version, self.made_for) < NEWEST_CLUSTER_VERSION
        return PREVIOUS_CLUSTER_VERSION if allows_rollback else NEWEST_CLUSTER_VERSION


def _encode(identity: NodeIdentity) -> bytes:
    fields = asdict(identity)
    if not identity.made_for:
        del fields["made_for"]
    return json.dumps({**fields, "check": _checksum(fields)}, indent=2).encode() + b"\n"


class _Rotation(NamedTuple):
    """The content of ``keys/rotation.json``.

    Attributes:
        keys: the keys of the node's last start, beginning with the key that it encrypts with.
        used: the keys that the node has encrypted with since ``keys/sealing.key`` was written.
    """

    keys: tuple[bytes, ...] = ()
    used: tuple[bytes, ...] = ()


_ROTATION: Final = DocumentFormat[_Rotation](
    1,
    "rotation",
    lambda rotation: {name: [it.hex() for it in keys] for name, keys in rotation._asdict().items()},
    lambda content: _Rotation(
        *(tuple(map(bytes.fromhex, content[it])) for it in _Rotation._fields)
    ),
)


class DataDirectory:
    """Defines the paths under `root` and manages the identity and sealing key files."""

    def __init__(self, root: str, disk: Disk) -> None:
        self._disk = disk
        self.root = root
        self.log = posixpath.join(root, "wal")
        self.database_binding = posixpath.join(root, "database.json")
        self.repaired_log = posixpath.join(root, "wal-repaired")
        self.replaced_logs = posixpath.join(root, "wal-replaced")
        self.raft_log = posixpath.join(root, "consensus")
        self.incoming_snapshot = posixpath.join(root, "seed")
        self.index = posixpath.join(root, "index", "index.db")
        self.checkpoints = posixpath.join(root, "checkpoints")
        self.devices = DevicePaths(
            root,
            registry=posixpath.join(root, "devices.json"),
            flags=posixpath.join(root, "run", "devices"),
        )
        self.quarantine = posixpath.join(root, "quarantine")
        self.key_registry = posixpath.join(root, "keys", "encryption.json")
        self.scrub_cursor = posixpath.join(root, "state", "scrub.json")
        self.members = posixpath.join(root, "state", "members.json")
        self.missed_deletions = posixpath.join(root, "state", "deletions.json")
        self.trusted_time = posixpath.join(root, "state", "clock.json")
        self.damage_report = posixpath.join(root, "state", "damage.json")
        self.index_repair = posixpath.join(root, "state", "index-repair.json")
        self.log_cursors = posixpath.join(root, "state", "cursors")
        self.access_logs = posixpath.join(root, "state", "access-logs")
        self.gc_lock = posixpath.join(root, "state", "garbage.lock")
        self.watermarks = posixpath.join(root, "run", "leases")
        self.repair_work = posixpath.join(root, "run", "repair")
        self.absent_replicas = posixpath.join(root, "run", "absent")
        self.jobs = posixpath.join(root, "run", "jobs")
        self.peer_health = posixpath.join(root, "run", "peers")
        self.peer_space = posixpath.join(root, "run", "peer-space")
        self.node_socket = posixpath.join(root, "run", "node.sock")
        self._identity = posixpath.join(root, "rucket.json")
        self._sealing_key = posixpath.join(root, "keys", "sealing.key")
        self._rotation = posixpath.join(root, "keys", "rotation.json")

    @property
    def disk(self) -> Disk:
        """The disk that holds the directory."""
        return self._disk

    def check(self) -> NodeIdentity | None:
        """Runs the checks of `prepare` without writing anything.

        Returns:
            The directory's identity, or None if the directory is new.

        Raises:
            DataDirectoryError, CorruptionError, UnknownFormatError: see `prepare`.
        """
        try:
            names = self._disk.list_directory(self.root, layout.DATA_DIRECTORY)
        except FileNotFoundError:
            return None
        self._refuse_interrupted_repair(names)
        try:
            return self.read_identity()
        except FileNotFoundError:
            self._refuse_foreign_data(list_content(self._disk, self.root, layout.DATA_DIRECTORY))
            return None

    def prepare(
        self, clock: Clock, random: Random, *, finalizes_upgrades: bool = True, node_id: str = ""
    ) -> NodeIdentity:
        """Initializes the directory as needed, upgrades its format and returns its identity.

        Args:
            finalizes_upgrades: if false, the format is unchanged until `upgrade_format` is called.
            node_id: the node ID for a new directory. By default, the ID is random.

        Raises:
            DataDirectoryError: the directory has data but no identity, because it is damaged or
                belongs to another program. Also raised if a log repair was interrupted.
            UnknownFormatError: a newer release wrote the directory.
        """
        found = self.check()
        for path in (self._identity, self._sealing_key, self.index, self.node_socket):
            self._disk.make_directory(posixpath.dirname(path))
        if found is not None:
            self._sync_directory_entry(self._identity)
        else:
            # The node may join a cluster that is later rolled back to the previous release.
            format_version, made_for = (
                (NEWEST_CLUSTER_VERSION, 0)
                if finalizes_upgrades
                else (PREVIOUS_CLUSTER_VERSION, NEWEST_CLUSTER_VERSION)
            )
            node_id = node_id or random.token_bytes(8).hex()
            identity = NodeIdentity(format_version, node_id, clock.wall_ms(), made_for)
            create_small_file(self._disk, self._identity, _encode(identity))
        if finalizes_upgrades:
            return self.upgrade_format(NEWEST_CLUSTER_VERSION)
        return self.read_identity()

    def upgrade_format(self, format_version: int) -> NodeIdentity:
        """Durably upgrades the directory to at least `format_version` and returns its identity.
        Call this before storing anything that earlier releases cannot read.
        """
        identity = self.read_identity()
        if identity.format_version >= format_version:
            return identity
        if not identity.made_for:
            _logger.warning(
                "upgrading the data directory %s from format %d to %d. Earlier versions of "
                "Rucket will refuse to open it. To roll back, run `rucket restore` with a "
                "backup created by the earlier version",
                self.root,
                identity.format_version,
                format_version,
            )
        made_for = identity.made_for if identity.made_for > format_version else 0
        identity = replace(identity, format_version=format_version, made_for=made_for)
        replace_small_file(self._disk, self._identity, _encode(identity))
        return identity

    def check_writable(self) -> None:
        """Tests whether the log directory is writable, without leaving a file behind.

        Raises:
            DeviceError: the disk rejects writes or is missing.
        """
        try:
            self._disk.create_unnamed(self.log).close()
        except FileNotFoundError as error:
            raise DeviceError(f"{self.log} is missing: is its disk mounted?") from error
        except StorageFullError:
            pass  # the node process reports a full disk

    def read_identity(self) -> NodeIdentity:
        """Reads the identity that `prepare` wrote.

        Raises:
            FileNotFoundError: the directory has not been prepared.
            CorruptionError: the identity file is corrupt.
            UnknownFormatError: a newer release wrote the directory.
        """
        text = read_small_file(self._disk, self._identity)
        try:
            fields = json.loads(text)
            format_version = int(fields["format_version"])
            if format_version not in _KNOWN_FORMAT_VERSIONS:
                raise unknown_format(self._identity, format_version, _KNOWN_FORMAT_VERSIONS)
            if fields.pop("check") != _checksum(fields):
                raise CorruptionError(self._identity, "checksum mismatch")
            node_id, created_ms = str(fields["node_id"]), int(fields["created_ms"])
            return NodeIdentity(format_version, node_id, created_ms, int(fields.get("made_for", 0)))
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise CorruptionError(self._identity, "the file's content is not valid") from error

    def check_sealing_key(self, shared: bytes | None) -> None:
        """Runs the checks of `ensure_sealing_key` without writing anything.

        Raises:
            ConfigurationError, CorruptionError: see `ensure_sealing_key`.
        """
        with suppress(FileNotFoundError):
            self._check_key_matches(self._read_key_file(), shared)

    def ensure_sealing_key(self, random: Random, shared: bytes | None = None) -> bytes:
        """Returns the directory's sealing key, creating it if necessary.

        Args:
            shared: the key that all nodes share, if this node is in a cluster. The directory also
                records its `accepted_keys`, so that offline tools can decrypt every secret.

        Raises:
            ConfigurationError: the stored key differs from the cluster's key.
            CorruptionError: the key file has the wrong size.
        """
        try:
            key = self._read_key_file()
        except FileNotFoundError:
            key = shared or random.token_bytes(SEALING_KEY_SIZE_BYTES)
            create_small_file(self._disk, self._sealing_key, key)
        else:
            self._sync_directory_entry(self._sealing_key)
        self._check_key_matches(key, shared)
        if shared is not None:
            self._record_rotation(accepted_keys(shared))
        return self.read_sealing_key()

    def _record_rotation(self, keys: tuple[bytes, ...]) -> None:
        stored = self._read_rotation()
        if len(keys) > 1:
            used = tuple(dict.fromkeys((*stored.used, keys[0])))
            _ROTATION.write(self._disk, self._rotation, _Rotation(keys, used))
        elif stored.keys:
            self._disk.remove(self._rotation)
            self._sync_directory_entry(self._rotation)

    def _read_rotation(self) -> _Rotation:
        try:
            return _ROTATION.read(self._disk, self._rotation)
        except FileNotFoundError:
            return _Rotation()

    def needs_other_sealing_keys(self) -> bool:
        """Returns whether the node refuses to start with only the key that it encrypts with."""
        keys, used = self._read_rotation()
        return bool(keys) and {self._read_key_file(), *used} != {keys[0]}

    def release_other_sealing_keys(self) -> None:
        """Lets the node start without its other keys. No stored secret may need them any longer."""
        if self.needs_other_sealing_keys():
            keys = self._read_rotation().keys
            replace_small_file(self._disk, self._sealing_key, keys[0])
            _ROTATION.write(self._disk, self._rotation, _Rotation(keys, keys[:1]))

    def _check_key_matches(self, key: bytes, shared: bytes | None) -> None:
        if shared is None:
            return
        rotation = self._read_rotation()
        if rotation.keys and not {key, *rotation.used} <= {*accepted_keys(shared)}:
            raise ConfigurationError(
                "the change of the cluster secret is not complete, so stored keys may still need a "
                "secret that this node no longer has. Restore the previous value of "
                "cluster.active_secrets, and keep it until `rucket admin cluster-secret status` "
                "reports that the other secrets can be removed"
            )
        if key not in accepted_keys(shared):
            raise ConfigurationError(
                f"this node's sealing key ({self._sealing_key}) does not match the cluster's key. "
                "By default, the key is derived from cluster.secret, so check that all nodes "
                "have the same secret. To change the secret, list both secrets in "
                "cluster.active_secrets. If this node used to be a standalone server, the cluster "
                f"must adopt its key: run `xxd -p -c 32 {self._sealing_key}`, and set "
                "auth.sealing_key to the result on all nodes. If the node has no data, use a new "
                "data_dir instead"
            )

    def read_sealing_key(self) -> bytes:
        """Reads the directory's sealing key, which has `accepted_keys` while the secret changes.

        Raises:
            FileNotFoundError: the key has not been created.
            CorruptionError: the key file has the wrong size.
        """
        return rotating_key(self._read_rotation().keys or [self._read_key_file()])

    def _read_key_file(self) -> bytes:
        key = read_small_file(self._disk, self._sealing_key)
        if len(key) != SEALING_KEY_SIZE_BYTES:
            raise CorruptionError(
                self._sealing_key, f"the sealing key file has the wrong size ({len(key)} bytes)"
            )
        return key

    def _refuse_interrupted_repair(self, names: Sequence[str]) -> None:
        if posixpath.basename(self.repaired_log) in names and "wal" not in names:
            raise DataDirectoryError(
                f"a repair of the log in {self.root} was interrupted before the new log was in "
                f"place: run `rucket repair log -d {self.root} --yes` to finish the repair"
            )

    def _refuse_foreign_data(self, names: Sequence[str]) -> None:
        for name in ("wal", "blobs"):
            if name in names:
                raise DataDirectoryError(
                    f"{self.root} has a {name} directory but no rucket.json: restore that file, "
                    "or choose an empty data_dir"
                )

    def _sync_directory_entry(self, path: str) -> None:
        """Syncs a file's directory entry before the file is relied on.

        The process that created the file may have been killed before the sync. A power failure
        would then lose the file and everything that depends on it.
        """
        self._disk.sync_directory(posixpath.dirname(path))
