"""The gateway: the node as the service layer sees it, ports and a few settings."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.model.storage_classes import STORAGE_CLASSES
from rucket.service.blob_batching import BlobBatcher
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption
from rucket.service.new_blobs import NewBlobs
from rucket.service.open_readers import OpenReaders
from rucket.service.upload_memory import UploadMemory

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from ipaddress import IPv4Network, IPv6Network

    from rucket.ports.blobs import Blobs
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster, RepairBacklog
    from rucket.ports.commits import Commits
    from rucket.ports.devices import Devices
    from rucket.ports.index import IndexReader, PatientReader
    from rucket.ports.jobs import Jobs
    from rucket.ports.log import LogOfNode
    from rucket.ports.random import Random
    from rucket.ports.regions import OtherRegion
    from rucket.ports.tasks import Tasks


@dataclass(frozen=True, slots=True)
class ConfiguredUser:
    """A user of the configuration file; the root user is one as well."""

    name: str
    canonical_id: str
    display_name: str
    email: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    is_root: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class HostNames:
    """The hosts that name buckets, all in lower case; any other one leaves the bucket to the path.
    It is equal to itself alone, so that the buckets of hosts are remembered at little cost.

    Attributes:
        domains: hosts below them name a bucket of S3 by the part in front.
        custom_domains: hosts that are the whole name of a bucket of S3.
        website_domains: as `domains`, for the bucket's website.
        custom_website_domains: as `custom_domains`, for the bucket's website.
    """

    domains: tuple[str, ...] = ()
    custom_domains: tuple[str, ...] = ()
    website_domains: tuple[str, ...] = ()
    custom_website_domains: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, eq=False)
class ServiceSettings:
    """Settings that requests depend on. There is one of them: it is equal to itself alone.

    Attributes:
        region: the region of new buckets, and of the scope of signatures.
        public_url: the URL for clients through a proxy; empty without one.
        users: the configuration's users, root first.
        sealing_key: 32 bytes that secret access keys are encrypted under at rest.
        inline_size_bytes_max: bodies up to this size ride in the log and the index.
        body_size_bytes_max: the largest body of one request.
        requests_in_flight_max: per worker; more are answered SlowDown.
        body_idle_timeout_s: how long a client may send nothing while its body is awaited.
        body_bytes_per_s_min: the rate at which it must send, on average, after that time.
        commit_timeout_s: how long a commit may take before the answer is ServiceUnavailable.
        archive_classes: the archives that there are (`rucket.model.storage_classes`).
        restore_s: how long it takes until an archived object can be read.
        replication_targets: other servers that buckets may be replicated to, and the owners of
            those buckets.
        makes_buckets_as_aws: whether new buckets have no ACLs, and a public access block.
        takes_customer_keys_without_tls: whether SSE-C works where others can read the keys.
        offers_local_reads: whether clients may read from this node's index alone, which may be
            behind.
        other_regions: that hold the same objects.
        signing_regions: the regions that signatures may be scoped to: the own one first, blanks
            between.
        region_rank: of the own region, in ids of commands; None where there are no others.
        admin_networks: from which the admin API may be used; empty: all.
    """

    region: str
    users: tuple[ConfiguredUser, ...]
    sealing_key: bytes = field(repr=False)
    version: str
    node_id: str
    started_at_ms: int
    host_names: HostNames = HostNames()
    public_url: str = ""
    inline_size_bytes_max: int = 8 * 1024
    body_size_bytes_max: int = 5 * 1024**3
    requests_in_flight_max: int = 512
    body_idle_timeout_s: float = 60.0
    body_bytes_per_s_min: int = 1024
    commit_timeout_s: float = 30.0
    makes_buckets_as_aws: bool = False
    takes_customer_keys_without_tls: bool = False
    offers_local_reads: bool = False
    other_regions: tuple[str, ...] = ()
    signing_regions: str = ""
    region_rank: int | None = None
    admin_networks: tuple[IPv4Network | IPv6Network, ...] = ()
    archive_classes: frozenset[str] = frozenset()
    restore_s: float = 0.0
    replication_targets: Mapping[str, frozenset[str]] = field(default_factory=dict)

    def offers(self, storage_class: str) -> bool:
        """Whether objects may have this class: of the archives, only some are there."""
        return storage_class in STORAGE_CLASSES or storage_class in self.archive_classes


def signing_regions(settings: ServiceSettings) -> str:
    """The regions that signatures may be scoped to, the own one first."""
    return settings.signing_regions or settings.region


@dataclass(frozen=True, slots=True)
class Gateway:
    """The ports a request is carried out with.

    Attributes:
        encryption: of bytes on their way to log, index and devices, and back.
        patient_index: reads in threads the rows that aren't in memory; None where all always are.
        cluster: the way to the other nodes; None for a node on its own.
        repair_backlog: of all nodes.
        distant: the ways to other regions, by name; for gateway processes.
        open_log: the log of this node, to be looked at and closed; for gateway processes.
        devices: of this node's blobs; for gateway processes.
        jobs: the background jobs of all nodes; for gateway processes.
        is_full_alone: whether this node of a cluster is full, and most others aren't. Blocks.
    """

    index: IndexReader
    commits: Commits
    blobs: Blobs
    tasks: Tasks
    clock: Clock
    random: Random
    settings: ServiceSettings
    encryption: ObjectEncryption = NO_ENCRYPTION
    readers: OpenReaders = field(default_factory=OpenReaders)
    upload_memory: UploadMemory = field(default_factory=UploadMemory)
    blob_batcher: BlobBatcher = field(init=False)
    patient_index: PatientReader | None = None
    cluster: Cluster | None = None
    repair_backlog: RepairBacklog | None = None
    open_log: Callable[[], LogOfNode] | None = None
    distant: Mapping[str, OtherRegion] = field(default_factory=dict)
    devices: Devices | None = None
    jobs: Jobs | None = None
    is_full_alone: Callable[[], bool] | None = None
    new_blobs: NewBlobs = field(default_factory=NewBlobs)

    def __post_init__(self) -> None:
        object.__setattr__(self, "blob_batcher", BlobBatcher(self.blobs, self.tasks))
