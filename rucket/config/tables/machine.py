"""The ``[machine]`` configuration table."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Self

from pydantic import AfterValidator, Field, model_validator

from rucket.cluster.machine_layout import DISK_COUNT_MAX, DISK_COUNT_MIN, NODE_COUNT_MAX
from rucket.config.tables.section import OptionalAddress, Section
from rucket.config.tables.storage import absolute_path
from rucket.model.encoding.bind_address import PORT_MAX, parse_bind_address


class MachineSettings(Section):
    """``[machine]``, for one machine that stores parity across its disks. Used by the supervisor.

    Attributes:
        disks: a directory on each of 3 to 64 separate disks, in any order. This setting overrides
            `storage.data_dir`, and excludes `storage.devices`. ``rucket server`` sets it for a new
            store.
        convert: give parity to the single server whose data directory is the first of the disks.
            The conversion cannot be undone.
        grow_to: the number of disks that the store should have. If the store has fewer disks, the
            next start adds the empty directories of `disks`. This cannot be undone. ``rucket serve
            --check`` shows the plan.
        peer_bind: address at which nodes on other machines reach this machine's first node. Each
            node uses two consecutive ports. By default, the nodes use free ports on loopback.
        direct_reads: let every gateway read the fragments of large objects from all disks. With
            ``false``, only a disk's own node opens its files, and large GETs need more CPU time.
        direct_writes: let every gateway also write those fragments, if `direct_reads` is set. With
            ``false``, large PUTs need more CPU time.
        stale_reads: after too many disks have failed, start and serve reads even if the remaining
            metadata may be outdated. Clients can then miss the latest writes, and get deleted
            objects and revoked permissions.
    """

    disks: tuple[Annotated[Path, AfterValidator(absolute_path)], ...] = ()
    convert: bool = False
    grow_to: int = Field(default=0, ge=0, le=DISK_COUNT_MAX)
    peer_bind: OptionalAddress = ""
    direct_reads: bool = True
    direct_writes: bool = True
    stale_reads: bool = False

    @model_validator(mode="after")
    def _check_disks(self) -> Self:
        if self.disks and not DISK_COUNT_MIN <= len(self.disks) <= DISK_COUNT_MAX:
            raise ValueError(
                f"`disks` lists {len(self.disks)} directories, but parity needs {DISK_COUNT_MIN} "
                f"to {DISK_COUNT_MAX}. Also list the paths of disks that have failed"
            )
        if repeated := [path for path in self.disks if self.disks.count(path) > 1]:
            raise ValueError(f"`disks` lists {repeated[0]} twice. Remove one of the entries")
        return self

    @model_validator(mode="after")
    def _check_peer_bind(self) -> Self:
        if not self.peer_bind:
            return self
        address = parse_bind_address(self.peer_bind)
        port_count = 2 * NODE_COUNT_MAX
        if address.host in ("0.0.0.0", "::") or address.port + port_count > PORT_MAX:  # noqa: S104 -- compared, not bound
            raise ValueError(
                f"peer_bind is {address}, but other machines need a specific IP address and up to "
                f"{port_count} consecutive ports. Use a value such as 10.0.0.1:9010"
            )
        return self
