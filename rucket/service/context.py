"""The `ServiceContext`, which bundles the ports and settings that the service layer uses."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, cast

from rucket.model.buckets.compatibility import BucketCompatibility
from rucket.model.buckets.compression import DefaultCompression
from rucket.model.buckets.declared_items import DeclaredItems
from rucket.model.objects.storage_classes import STORAGE_CLASSES
from rucket.service.authorization_cache import AuthorizationCache
from rucket.service.data.blob_batching import BlobBatcher
from rucket.service.data.new_blobs import NewBlobs
from rucket.service.data.open_readers import OpenReaders
from rucket.service.data.upload_memory import UploadMemory
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from ipaddress import IPv4Network, IPv6Network

    from rucket.cluster.erasure import Profile
    from rucket.model.buckets.notifications import NotificationTarget
    from rucket.ports.blob_streams import BlobStreams
    from rucket.ports.blobs import Blobs
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster, RepairBacklog
    from rucket.ports.commits import Commits
    from rucket.ports.devices import Devices, DeviceView
    from rucket.ports.index import IndexReader, OffloadingReader
    from rucket.ports.issuers import Issuer
    from rucket.ports.jobs import Jobs
    from rucket.ports.log import LogReader
    from rucket.ports.machine import Machine
    from rucket.ports.monitoring import Monitoring
    from rucket.ports.random import Random
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks


@dataclass(frozen=True, slots=True)
class ConfiguredUser:
    """A user defined in the configuration file, including the root user.

    Attributes:
        is_local_only: Whether the key works only for direct requests from loopback.
        has_derived_id: Whether the canonical ID follows from the name, which a later user may have.
    """

    name: str
    canonical_id: str
    display_name: str
    email: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    is_root: bool = False
    is_local_only: bool = False
    has_derived_id: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class HostNames:
    """The lowercase host names that identify buckets. Other hosts use path-style addressing.

    Instances compare by identity, which makes them cheap cache keys.

    Attributes:
        domains: Base domains for virtual-hosted S3 requests. The subdomain is the bucket name.
        custom_domains: Custom hosts for S3 requests. The entire host name is the bucket name.
        website_domains: Like `domains`, for bucket websites.
        custom_website_domains: Like `custom_domains`, for bucket websites.
    """

    domains: tuple[str, ...] = ()
    custom_domains: tuple[str, ...] = ()
    website_domains: tuple[str, ...] = ()
    custom_website_domains: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ApiBehavior:
    """The settings of the `server` section that choose between the behaviors of S3 and MinIO.

    `rucket.config.settings.ServerSettings` documents them, and takes its defaults from this class.
    The exception is `aws_bucket_defaults`, which is None in a server's default settings.
    """

    any_region: bool = False
    aws_bucket_defaults: bool | None = False
    ignore_acls: bool = False
    strip_leading_slashes: bool = False
    expire_uploads: bool = False
    filter_bucket_list: bool = False
    placeholder_roles: bool = False
    max_session_s: int = 12 * 3600
    require_lock_checksums: bool = True
    idempotent_aborts: bool = False
    minio_tagging_status: bool = False
    minio_documents: bool = False

    @property
    def protects_new_buckets(self) -> bool:
        """Whether new buckets disable ACLs and block public access."""
        return self.aws_bucket_defaults is not False

    @property
    def blocks_customer_keys(self) -> bool:
        """Whether new buckets block SSE-C."""
        return self.aws_bucket_defaults is True

    @property
    def new_bucket_compatibility(self) -> BucketCompatibility:
        """The MinIO behaviors that new buckets record."""
        return BucketCompatibility(self.strip_leading_slashes, self.expire_uploads)


DEFAULT_API_BEHAVIOR: Final = ApiBehavior()


@dataclass(frozen=True, slots=True, eq=False)
class ServiceSettings:
    """The settings that affect request handling. Instances compare by identity.

    Attributes:
        region: The region of new buckets and of signature scopes.
        public_url: The URL that clients use through a proxy. Empty without a proxy.
        users: The users from the configuration, starting with root.
        sealing_key: The 32-byte key that encrypts secret access keys at rest.
        inline_size_bytes_max: Bodies up to this size are stored inline in the log and the index.
            If None, the limit depends on the number of nodes.
        max_body_size_bytes: The maximum size of a request body.
        requests_in_flight_max: The concurrency limit per worker. Further requests get SlowDown.
        body_idle_timeout_s: How long a client may be idle while sending a body.
        body_bytes_per_s_min: The minimum average upload rate, enforced after a grace period of
            `body_idle_timeout_s`.
        commit_timeout_s: The time after which a commit fails with ServiceUnavailable.
        archive_classes: The available archive classes (`rucket.model.objects.storage_classes`).
        restore_s: The time until a restored archive object becomes readable.
        lifecycle_day_ms: The length of a day in lifecycle rules.
        replication_targets: The remote replication targets, each with the users who may use it.
        notification_targets: The targets that bucket notification rules may refer to.
        api: The choices between the behaviors of S3 and MinIO.
        endpoint: The URL that events report. It is `public_url`, or else the bound address.
        listeners_max: The number of clients per worker that may listen for events.
        record_requesters: Whether changes have an origin even without notification targets.
        compression: The choice for buckets that have no compression document.
        idle_upload_s: The idle time after which a bucket may expire an upload, or 0 for never.
        customer_keys_without_tls: Whether SSE-C is allowed on unencrypted connections.
        local_reads: Whether clients may read from this node's possibly stale index.
        other_regions: The regions that replicate the same objects.
        signing_regions: The space-separated regions accepted in signatures, starting with this
            region.
        cors_origins: The origins that are allowed for buckets without CORS rules.
        region_rank: This region's rank in commit IDs, or None if there are no other regions.
        issuers: The trusted OpenID Connect issuers, by URL.
        admin_networks: The networks that may use the admin API. If empty, all networks may.
        declared: The items that the server creates at each start if they are missing.
        is_one_machine: See `rucket.config.settings.Settings.is_one_machine`.
        node_checksum_key: The key with which nodes compare root keys. Empty without a cluster.
        node_name: The name of this node in its cluster. Empty for a standalone server.
        shared_values: The settings that must match the store (`rucket.config.shared_settings`).
        region_checksum_key: The key with which regions compare root keys. Empty without regions.
    """

    region: str
    users: tuple[ConfiguredUser, ...]
    sealing_key: bytes = field(repr=False)
    version: str
    node_id: str
    started_at_ms: int
    host_names: HostNames = HostNames()
    public_url: str = ""
    inline_size_bytes_max: int | None = None
    max_body_size_bytes: int = 5 * 1024**3
    requests_in_flight_max: int = 512
    body_idle_timeout_s: float = 60.0
    body_bytes_per_s_min: int = 1024
    commit_timeout_s: float = 30.0
    customer_keys_without_tls: bool = False
    local_reads: bool = False
    other_regions: tuple[str, ...] = ()
    signing_regions: str = ""
    cors_origins: tuple[str, ...] = ()
    region_rank: int | None = None
    admin_networks: tuple[IPv4Network | IPv6Network, ...] = ()
    archive_classes: frozenset[str] = frozenset()
    restore_s: float = 0.0
    lifecycle_day_ms: int = field(default=86_400_000, kw_only=True)
    replication_targets: Mapping[str, frozenset[str]] = field(default_factory=dict)
    notification_targets: tuple[NotificationTarget, ...] = ()
    issuers: Mapping[str, Issuer] = field(default_factory=dict)
    declared: DeclaredItems = field(default_factory=DeclaredItems)
    api: ApiBehavior = DEFAULT_API_BEHAVIOR
    endpoint: str = ""
    listeners_max: int = 128
    record_requesters: bool = False
    idle_upload_s: float = 86_400.0
    compression: DefaultCompression = field(default=DefaultCompression(), kw_only=True)
    is_one_machine: bool = field(default=False, kw_only=True)
    node_checksum_key: bytes = field(default=b"", repr=False, kw_only=True)
    node_name: str = field(default="", kw_only=True)
    shared_values: Mapping[str, tuple[bytes, ...]] = field(default_factory=dict, kw_only=True)
    region_checksum_key: bytes = field(default=b"", repr=False, kw_only=True)

    def offers_storage_class(self, storage_class: str) -> bool:
        """Returns whether a storage class is available.

        An archive class is available only if it has been configured.
        """
        return storage_class in STORAGE_CLASSES or storage_class in self.archive_classes


def signing_regions(settings: ServiceSettings) -> str:
    """Returns the regions accepted in signatures, starting with this region."""
    return settings.signing_regions or settings.region


@dataclass(frozen=True, slots=True)
class ServiceContext:
    """The ports and shared state that requests and jobs use.

    Attributes:
        encryption: Encrypts and decrypts the data stored in the log, the index and the devices.
        offloading_index: Reads uncached index rows in threads. None if the index is always in
            memory.
        cluster: The connection to the other nodes. None for a standalone server.
        repair_backlog: The repair backlog of all nodes.
        peer_regions: Clients for the other regions, by name, to which requests can be forwarded.
        devices: This node's blob devices.
        node_count: Returns the number of nodes in the cluster.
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
    blob_streams: BlobStreams | None = None
    blob_batcher: BlobBatcher = field(init=False)
    offloading_index: OffloadingReader | None = None
    cluster: Cluster | None = None
    repair_backlog: RepairBacklog | None = None
    peer_regions: Mapping[str, PeerRegion] = field(default_factory=dict)
    devices: Devices | None = None
    node_count: Callable[[], int] = field(default_factory=lambda: lambda: 1)
    new_blobs: NewBlobs = field(default_factory=NewBlobs)
    identities: AuthorizationCache = field(init=False, default_factory=AuthorizationCache)
    _singletons: dict[object, Any] = field(init=False, default_factory=dict, repr=False)

    def singleton[T](self, create: Callable[[ServiceContext], T]) -> T:
        """Returns state that a higher layer keeps for this context, creating it on first use."""
        if create not in self._singletons:
            self._singletons[create] = create(self)
        return cast("T", self._singletons[create])

    def __post_init__(self) -> None:
        object.__setattr__(self, "blob_batcher", BlobBatcher(self.blobs, self.tasks))


@dataclass(frozen=True, slots=True)
class GatewayContext(ServiceContext):
    """The context of a gateway process, which also serves the admin and health routes.

    Attributes:
        open_log: Opens this node's log, which the caller must close.
        jobs: The background jobs of all nodes.
        monitoring: The status and history that each node records.
        is_full_unlike_peers: Returns whether this node is full while most other nodes are not.
            The call is blocking.
        is_device_full: Returns whether a device lacks the space for an ordinary upload.
        fragments: The erasure coding profile that a cluster prefers, or None for replicas.
        fragments_from_bytes: The minimum size of an erasure-coded blob.
        has_free_space: Returns whether the data directory has space for the metadata of new
            objects. The call is blocking.
        has_declared_state: Returns True once the node's readiness no longer depends on the
            declarations being applied.
        machine: The disks of the whole machine, if this node belongs to one machine with parity.
        allows_outdated_reads: The setting `machine.stale_reads`.
    """

    open_log: Callable[[], LogReader] | None = None
    jobs: Jobs | None = None
    monitoring: Monitoring | None = None
    is_full_unlike_peers: Callable[[], bool] | None = None
    is_device_full: Callable[[DeviceView], bool] = field(default_factory=lambda: lambda _: False)
    fragments: Profile | None = None
    fragments_from_bytes: int = 0
    has_free_space: Callable[[], bool] | None = None
    has_declared_state: Callable[[], bool] = field(default_factory=lambda: lambda: True)
    machine: Machine | None = None
    allows_outdated_reads: bool = False
