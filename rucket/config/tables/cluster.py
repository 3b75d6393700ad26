"""The ``[cluster]`` configuration table."""

from __future__ import annotations

import re
from itertools import combinations
from typing import TYPE_CHECKING, Annotated, Final, Literal, Self

from pydantic import AfterValidator, Field, field_validator, model_validator

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.erasure import parse_profile
from rucket.cluster.placement import (
    DEFAULT_REPLICA_COUNT,
    REPLICA_COUNT_MAX,
    REPLICA_COUNT_MIN,
    FragmentsPer,
    Rule,
    parse_location,
)
from rucket.config.tables.discovery import Ec2Source, HostsSource, parse_source
from rucket.config.tables.ec2 import Ec2Settings
from rucket.config.tables.rates import RateOrAutomatic
from rucket.config.tables.section import (
    INITIAL_SECRET,
    NO_PEER_KEYS,
    ActiveSecrets,
    OptionalAddress,
    PeerKeys,
    Section,
    SharedSecret,
)
from rucket.model.encoding.bind_address import (
    BindAddress,
    parse_bind_address,
    parse_member_address,
    ports_collide,
)
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.model.rotating_key import sealing_key_id
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.net.cluster.member_identity import derive_key

if TYPE_CHECKING:
    from collections.abc import Mapping

NODE_COUNT_MIN: Final = 3
"""The minimum cluster size. A smaller cluster cannot tolerate the loss of a node."""

NODE_COUNT_MAX: Final = 100

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")


def _name(text: str) -> str:
    if text and _NAME.fullmatch(text) is None:
        raise ValueError(
            f"{text!r} is not a valid node name. Use 1 to 40 characters from a-z, 0-9 and -, "
            "without a leading or trailing hyphen"
        )
    return text


def _member(text: str) -> str:
    name, equals, address = text.partition("=")
    if not equals or not name:
        raise ValueError(
            f"the peer {text!r} must have the form NAME=HOST:PORT. Use a value such as "
            "node-1=10.0.0.1:9002"
        )
    return f"{_name(name)}={parse_member_address(address)}"


def _location(text: str) -> str:
    return ",".join(f"{level}={name}" for level, name in parse_location(text).items())


def _fragments(text: str) -> str:
    return text if text == "off" else str(parse_profile(text))


class ClusterSettings(Section):
    """``[cluster]``. Used by the node process and the gateway processes.

    Attributes:
        node_id: name of this node in `peers`.
        peers: nodes of the cluster, including this node, each as ``NAME=HOST:PORT``. List at least
            3. The given port carries metadata, and the next higher port carries blobs. Nodes that
            are added later need not be listed. Leave empty for a standalone server.
        bind: host and port to listen on, if different from the address that peers use.
        secret: shared secret that authenticates the nodes of the cluster. It must have at least 32
            characters (``openssl rand -hex 32``), and be the same on all nodes. Change it with
            `active_secrets`.
        active_secrets: secrets that replace `secret`, with at least 32 characters each. A node uses
            the first secret and accepts all of them. The entry ``initial`` stands for `secret`, or
            for the secret that Rucket has generated or derived.
        allow_short_password: let ``rucket server`` derive the secret from a root password with
            fewer than 32 characters, which anyone who reaches the cluster ports can guess offline.
        peer_keys: rotatable keys that nodes need in addition to `secret`, with at least 32
            characters each. A node authenticates with the first key and accepts any listed key. The
            entry ``none`` stands for no key.
        discover: discovery source that replaces `peers`: ``dns:_rucket._tcp.store.example.com``
            (SRV records), ``dns:rucket.default.svc.cluster.local:9002`` (a Kubernetes headless
            service), ``hosts:NAME=HOST:PORT,...`` (a list with host names) or ``ec2:TAG=VALUE``
            (tagged instances, see ``cluster.ec2``). With discovery, `node_id` defaults to the host
            name.
        discover_names: whether to ask each discovered address for the name of its node, instead of
            relying on the name in the source. MinIO's URLs enable this setting.
        expect_nodes: number of nodes that `discover` must find before the cluster bootstraps.
        discover_timeout_s: time allowed for discovery on the first start.
        dns_server: address and port of the DNS server for discovery. Default: the system resolver.
        repair_max_bytes_per_s: maximum rate at which this node fetches missing replicas and
            fragments. Rebuilding a fragment fetches as many bytes as the whole blob has. 0 repairs
            as fast as the disks and the clients' latency allow.
        repair_priority: with ``normal``, repair slows down when the clients' latency grows. With
            ``high``, repair runs at full speed, as it always does for blobs without a spare replica
            or fragment.
        out_after_s: time after which an unreachable node is marked out, so that the other nodes
            rebuild its replicas and fragments. The cluster must also be stable for this long before
            objects are re-encoded with more fragments. Use the same value on all nodes.
        repair_fill_max: a node is not marked out while the combined disk usage of the remaining
            nodes exceeds this fraction minus 0.05. Use the same value on all nodes.
        location: failure domains of this node, such as ``region=eu,zone=a,rack=7,host=h1``. Any
            level may be omitted.
        weight: relative share of replicas and fragments that this node stores.
        placement: widest failure domain across which replicas and fragments are spread. They are
            also spread across the smaller domains within it. ``replicated`` spreads across hosts. A
            change takes effect once all nodes have the same value.
        copies: number of replicas of each object that is not erasure-coded. A change takes effect
            once all nodes have the same value.
        level: how many replicas must be durable before a write is acknowledged: the receiving
            node's replica (``local``), a majority (``replicated``) or all (``durable``). The
            remaining replicas are written immediately afterwards.
        levels: overrides of `level` for individual storage classes.
        fragments: erasure coding profile for large objects, as data and parity fragments. It
            needs at least 4 nodes or disks, and small clusters use fewer fragments. Each parity
            fragment tolerates the loss of a disk. ``off`` stores replicas instead. Use the same
            value on all nodes.
        fragments_per: whether a node holds at most one fragment of an object (``node``), or up to
            one on each of its disks (``disk``). With ``disk``, a small cluster needs less space,
            but may survive the loss of only one node. ``auto`` keeps the layout of an existing
            cluster, and selects ``disk`` for a new cluster. A change takes effect once all nodes
            have the same value, and re-encodes the large objects.
        accepted_tolerance: the number of node failures that large objects must still survive after
            disks are added. With 0, an added disk never lowers the number of nodes or disks that
            may fail, even if a wider layout would save space.
        fragments_from_bytes: minimum size of objects and parts that are erasure-coded.
        local_reads: serve a GET or HEAD with ``x-rucket-consistency: local`` from this node's
            metadata, which works even without a quorum. Objects and permissions may be stale.
        encrypt_bulk_data: encrypt the replicas and fragments that travel on bulk connections. Set
            it to ``false`` only on a trusted network, because anyone on the path can then read and
            alter object data. Data is unencrypted only if both nodes have this value and the same
            region in `location`. Nodes still authenticate each other, and replication between
            regions is always encrypted.
        tls_only: keep all traffic between this node and other nodes on standard TLS. Large
            transfers then use no bulk connections, and need more CPU time. This setting excludes
            ``encrypt_bulk_data = false``.
    """

    node_id: Annotated[str, AfterValidator(_name)] = ""
    peers: tuple[Annotated[str, AfterValidator(_member)], ...] = ()
    bind: OptionalAddress = ""
    secret: SharedSecret | None = None
    peer_keys: PeerKeys = NO_PEER_KEYS
    discover: str = ""
    discover_names: bool = False
    expect_nodes: int = Field(default=3, ge=NODE_COUNT_MIN, le=NODE_COUNT_MAX)
    discover_timeout_s: float = Field(default=300.0, ge=1, le=86_400)
    dns_server: str = ""
    ec2: Ec2Settings = Field(default_factory=Ec2Settings)
    repair_max_bytes_per_s: RateOrAutomatic = Field(default=0, ge=0, le=1 << 40)
    repair_priority: Literal["normal", "high"] = "normal"
    out_after_s: float = Field(default=600.0, ge=1, le=31_536_000)
    repair_fill_max: float = Field(default=0.85, gt=0, le=1)
    location: Annotated[str, AfterValidator(_location)] = ""
    weight: float = Field(default=1.0, gt=0, le=1000)
    placement: Rule = Rule.REPLICATED
    copies: int = Field(default=DEFAULT_REPLICA_COUNT, ge=REPLICA_COUNT_MIN, le=REPLICA_COUNT_MAX)
    level: DurabilityLevel = DurabilityLevel.REPLICATED
    levels: dict[str, DurabilityLevel] = Field(default_factory=dict)
    fragments: Annotated[str, AfterValidator(_fragments)] = "8+4"
    fragments_per: FragmentsPer = FragmentsPer.AUTO
    fragments_from_bytes: int = Field(default=1024 * 1024, ge=64 * 1024, le=1 << 40)
    local_reads: bool = False
    encrypt_bulk_data: bool = True
    tls_only: bool = False
    active_secrets: ActiveSecrets = (INITIAL_SECRET,)
    accepted_tolerance: int = Field(default=0, ge=0, le=16)
    allow_short_password: bool = False

    @field_validator("levels")
    @classmethod
    def _check_levels(cls, levels: dict[str, DurabilityLevel]) -> dict[str, DurabilityLevel]:
        known = STORAGE_CLASSES | ARCHIVE_CLASSES
        if unknown := sorted(levels.keys() - known):
            raise ValueError(
                f"{unknown[0]!r} is not a storage class. Choose from {', '.join(sorted(known))}"
            )
        return levels

    @field_validator("discover")
    @classmethod
    def _check_discover(cls, text: str) -> str:
        if text and isinstance(source := parse_source(text), HostsSource):
            for name in source.hosts:
                _name(name)
        return text

    @field_validator("dns_server")
    @classmethod
    def _check_dns_server(cls, text: str) -> str:
        if text and is_metadata_address(parse_bind_address(text).host):
            raise ValueError(f"{text} is a cloud metadata service, which Rucket never contacts")
        return text

    @model_validator(mode="after")
    def _check_encryption(self) -> Self:
        if self.tls_only and not self.encrypt_bulk_data:
            raise ValueError(
                "`tls_only = true` contradicts `encrypt_bulk_data = false`. Remove one of the two "
                "settings"
            )
        return self

    @model_validator(mode="after")
    def _check_discovery(self) -> Self:
        if not self.discover:
            return self
        if self.peers:
            raise ValueError("`peers` and `discover` are both set. Remove one of the two settings")
        if self.secret is None:
            raise ValueError(
                "`secret` is missing. Nodes need this setting to authenticate each other"
            )
        if isinstance(parse_source(self.discover), Ec2Source) and not self.ec2.url:
            raise ValueError(
                f"discover = {self.discover!r} needs a [cluster.ec2] section. Add the section "
                "with the settings `url`, `access_key` and `secret_key`"
            )
        return self

    @model_validator(mode="after")
    def _check_members(self) -> Self:
        if self.discover:
            return self  # the nodes are not known yet
        if not self.peers:
            if (
                self.node_id
                or self.bind
                or self.secret is not None
                or self.peer_keys != NO_PEER_KEYS
            ):
                raise ValueError(
                    "`peers` is missing. This setting must list all nodes of the cluster"
                )
            return self
        names = [peer.partition("=")[0] for peer in self.peers]
        if len(set(names)) < len(names):
            raise ValueError("two entries in `peers` have the same name")
        self._check_ports()
        if not NODE_COUNT_MIN <= len(names) <= NODE_COUNT_MAX:
            raise ValueError(
                f"`peers` lists {len(names)} nodes, but a cluster needs {NODE_COUNT_MIN} to "
                f"{NODE_COUNT_MAX}. Remove `peers` to run a standalone server"
            )
        if self.node_id not in names:
            raise ValueError(
                f"node_id is {self.node_id!r}, but must be one of the names in `peers`: "
                f"{', '.join(names)}"
            )
        if self.secret is None:
            raise ValueError(
                "`secret` is missing. Nodes need this setting to authenticate each other"
            )
        return self

    def _check_ports(self) -> None:
        if collision := describe_collision(self.members):
            raise ValueError(collision)

    @property
    def is_enabled(self) -> bool:
        """Whether this server is a node of a cluster."""
        return bool(self.peers or self.discover)

    @property
    def secrets(self) -> tuple[str, ...]:
        """The secrets that a node accepts, starting with the one it uses. Empty without peers."""
        if self.secret is None:
            return ()
        listed = (self.secret if it == INITIAL_SECRET else it for it in self.active_secrets)
        return tuple(dict.fromkeys(each.get_secret_value() for each in listed))

    def derive_keys(self, purpose: str) -> list[bytes]:
        """Returns the key for a purpose from each of `secrets`."""
        return [derive_key(secret, purpose) for secret in self.secrets]

    @property
    def secret_ids(self) -> tuple[str, ...]:
        """The public ID of each of `secrets`."""
        return tuple(map(sealing_key_id, self.derive_keys("sealing")))

    @property
    def trusted_network(self) -> bytes:
        """See `rucket.model.messages.bulk_handshake.BulkOffer`."""
        region = parse_location(self.location).get("region", "")
        return b"" if self.encrypt_bulk_data else f"region={region}".encode()

    @property
    def dns_server_address(self) -> BindAddress | None:
        """The DNS server for discovery, or None for the system resolver."""
        return parse_bind_address(self.dns_server) if self.dns_server else None

    @property
    def redundancy(self) -> Redundancy:
        """The replication and erasure coding settings for blobs."""
        profile = None if self.fragments == "off" else parse_profile(self.fragments)
        return Redundancy(self.level, self.levels, profile, self.fragments_from_bytes)

    @property
    def members(self) -> dict[str, BindAddress]:
        """The address of each node, by name."""
        pairs = (peer.partition("=") for peer in self.peers)
        return {name: parse_bind_address(address) for name, _, address in pairs}

    @property
    def bind_address(self) -> BindAddress:
        """The address on which this node listens for metadata traffic."""
        return parse_bind_address(self.bind) if self.bind else self.members[self.node_id]

    @property
    def blob_bind_address(self) -> BindAddress:
        """The address on which this node listens for blob traffic."""
        return blob_address(self.bind_address)


def blob_address(address: BindAddress) -> BindAddress:
    """Returns the blob address that corresponds to a node's metadata address."""
    return BindAddress(address.host, address.port + 1)


def add_node_command(name: str, address: object) -> str:
    """Returns the command that admits a new node."""
    return f"rucket cluster add-node {name}={address}"


def describe_collision(members: Mapping[str, BindAddress]) -> str:
    """Returns a message if two nodes would use the same port, and an empty string otherwise."""
    for (first, address), (second, other) in combinations(members.items(), 2):
        if ports_collide(address, other):
            return (
                f"node {first} at {address} and node {second} at {other} would use the same "
                "port, because each node uses two consecutive ports"
            )
    return ""


def check_member(name: str, address: str) -> None:
    """Validates a name and address as an entry of `peers`.

    Raises:
        ValueError: the entry is invalid.
    """
    _member(f"{name}={address}")
