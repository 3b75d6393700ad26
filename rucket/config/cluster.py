"""The ``[cluster]`` table of the configuration: the nodes of a cluster."""

from __future__ import annotations

import re
from itertools import combinations
from typing import Annotated, Final, Self

from pydantic import AfterValidator, Field, field_validator, model_validator

from rucket.cluster.blobs.replicated_blobs import Level, Redundancy
from rucket.cluster.erasure import parse_profile
from rucket.cluster.placement import (
    COPY_COUNT,
    COPY_COUNT_MAX,
    COPY_COUNT_MIN,
    Rule,
    parse_location,
)
from rucket.config.discovery import Ec2Source, parse_source
from rucket.config.ec2 import Ec2Settings
from rucket.config.section import (
    NO_PEER_KEYS,
    OptionalAddress,
    PeerKeys,
    Section,
    SharedSecret,
)
from rucket.model.bind_address import (
    BindAddress,
    parse_bind_address,
    parse_member_address,
    share_a_port,
)
from rucket.model.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.net.metadata_addresses import is_metadata_address

NODE_COUNT_MIN: Final = 3
"""Fewer bear no loss."""

NODE_COUNT_MAX: Final = 100

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")


def _name(text: str) -> str:
    if text and _NAME.fullmatch(text) is None:
        raise ValueError(f"{text!r} is not a node's name; use 1 to 40 of a-z, 0-9 and -")
    return text


def _member(text: str) -> str:
    name, equals, address = text.partition("=")
    if not equals or not name:
        raise ValueError(f"{text!r} is not NAME=HOST:PORT; write node-1=10.0.0.1:9002")
    return f"{_name(name)}={parse_member_address(address)}"


def _location(text: str) -> str:
    return ",".join(f"{level}={name}" for level, name in parse_location(text).items())


def _fragments(text: str) -> str:
    return text if text == "off" else str(parse_profile(text))


class ClusterSettings(Section):
    """``[cluster]``; obeyed by the node process and every gateway process.

    Attributes:
        node_id: name of this node in `peers`.
        peers: nodes of the cluster, at least 3, this one included, each as ``NAME=HOST:PORT``: that
            port is for metadata, the one above it for blobs. Nodes that are added later needn't be
            here. Empty: a single server.
        bind: host and port to listen on, if other nodes reach this one at another address.
        secret: cluster secret, at least 32 characters, the same on all nodes (``openssl rand -hex
            32``). Nodes prove by it that they belong to the cluster. It never changes.
        peer_keys: keys that nodes need besides `secret`, at least 32 characters each; ``none`` is
            no key. A node proves its name by the first and accepts all, so that they can be
            rotated.
        discover: source of nodes, in place of `peers`: ``dns:_rucket._tcp.store.example.com`` (SRV
            records), ``dns:rucket.default.svc.cluster.local:9002`` (a headless service of
            Kubernetes) or ``ec2:TAG=VALUE`` (instances with a tag, see ``cluster.ec2``). The
            default of `node_id` is then the host's name.
        expect_nodes: number of nodes that `discover` has to find before the cluster begins.
        discover_timeout_s: time for that at the first start.
        dns_server: address and port of the DNS server to ask, in place of the system's.
        repair_max_bytes_per_s: rate at which this node fetches missing replicas and fragments at
            most.
        out_after_s: time after which an unreachable node is marked out, so that the other nodes
            rebuild its replicas and fragments. Also the time for which the cluster must be stable
            before objects are re-encoded in more fragments. The same on all nodes.
        repair_fill_max: fill level of the other nodes, all devices together, above which no node is
            taken for out. The same on all nodes.
        location: failure domains of this node, as ``region=eu,zone=a,rack=7,host=h1`` or a part of
            it.
        weight: share of this node in replicas and fragments, relative to others.
        placement: largest failure domain that replicas and fragments are spread over, and within it
            over the smaller ones. ``replicated``: hosts. It changes once all nodes have the same
            value.
        copies: replicas of each object that isn't in fragments. It changes once all nodes have the
            same value.
        level: replicas that are durable before a write is answered; the others follow at once.
            ``local``: that of the node that was asked. ``replicated``: more than half. ``durable``:
            all.
        levels: levels of storage classes that need another one.
        fragments: data and parity fragments of large objects, from 4 nodes on; as many nodes as
            parity fragments may be lost. Smaller clusters use fewer. ``off``: replicas. The same on
            all nodes.
        fragments_from_bytes: size from which objects and parts are in fragments.
        local_reads: a GET or HEAD with ``x-rucket-consistency: local`` is answered from this node's
            metadata, without the other nodes, and so without a quorum, too. Objects and permissions
            may be outdated.
    """

    node_id: Annotated[str, AfterValidator(_name)] = ""
    peers: tuple[Annotated[str, AfterValidator(_member)], ...] = ()
    bind: OptionalAddress = ""
    secret: SharedSecret | None = None
    peer_keys: PeerKeys = NO_PEER_KEYS
    discover: str = ""
    expect_nodes: int = Field(default=3, ge=NODE_COUNT_MIN, le=NODE_COUNT_MAX)
    discover_timeout_s: float = Field(default=300.0, ge=1, le=86_400)
    dns_server: str = ""
    ec2: Ec2Settings = Field(default_factory=Ec2Settings)
    repair_max_bytes_per_s: int = Field(default=64 * 1024 * 1024, ge=64 * 1024, le=1 << 40)
    out_after_s: float = Field(default=600.0, ge=1, le=31_536_000)
    repair_fill_max: float = Field(default=0.85, gt=0, le=1)
    location: Annotated[str, AfterValidator(_location)] = ""
    weight: float = Field(default=1.0, gt=0, le=1000)
    placement: Rule = Rule.REPLICATED
    copies: int = Field(default=COPY_COUNT, ge=COPY_COUNT_MIN, le=COPY_COUNT_MAX)
    level: Level = Level.REPLICATED
    levels: dict[str, Level] = Field(default_factory=dict)
    fragments: Annotated[str, AfterValidator(_fragments)] = "8+4"
    fragments_from_bytes: int = Field(default=1024 * 1024, ge=64 * 1024, le=1 << 40)
    local_reads: bool = False

    @field_validator("levels")
    @classmethod
    def _check_levels(cls, levels: dict[str, Level]) -> dict[str, Level]:
        known = STORAGE_CLASSES | ARCHIVE_CLASSES
        if unknown := sorted(levels.keys() - known):
            raise ValueError(
                f"{unknown[0]!r} is not a storage class; there are {', '.join(sorted(known))}"
            )
        return levels

    @field_validator("discover")
    @classmethod
    def _check_discover(cls, text: str) -> str:
        if text:
            parse_source(text)
        return text

    @field_validator("dns_server")
    @classmethod
    def _check_dns_server(cls, text: str) -> str:
        if text and is_metadata_address(parse_bind_address(text).host):
            raise ValueError(f"{text} is a cloud's metadata service, which is never asked")
        return text

    @model_validator(mode="after")
    def _check_discovery(self) -> Self:
        if not self.discover:
            return self
        if self.peers:
            raise ValueError("peers and discover are both set: leave out one of them")
        if self.secret is None:
            raise ValueError("secret is missing: nodes prove by it that they belong to the cluster")
        if isinstance(parse_source(self.discover), Ec2Source) and not self.ec2.url:
            raise ValueError(
                f"discover = {self.discover!r} needs [cluster.ec2] with a url and keys"
            )
        return self

    @model_validator(mode="after")
    def _check_members(self) -> Self:
        if self.discover:
            return self  # they aren't known yet
        if not self.peers:
            if (
                self.node_id
                or self.bind
                or self.secret is not None
                or self.peer_keys != NO_PEER_KEYS
            ):
                raise ValueError("peers is missing: it names all nodes of the cluster")
            return self
        names = [peer.partition("=")[0] for peer in self.peers]
        if len(set(names)) < len(names):
            raise ValueError("two of peers have the same name")
        for (first, address), (second, other) in combinations(self.members.items(), 2):
            if share_a_port(address, other):
                raise ValueError(
                    f"{first} at {address} and {second} at {other} would use the same port; each "
                    "node uses its port and the one above it"
                )
        if not NODE_COUNT_MIN <= len(names) <= NODE_COUNT_MAX:
            raise ValueError(
                f"peers names {len(names)} nodes; a cluster has {NODE_COUNT_MIN} to "
                f"{NODE_COUNT_MAX}, or is none"
            )
        if self.node_id not in names:
            raise ValueError(
                f"node_id is {self.node_id!r}; it has to be one of peers: {', '.join(names)}"
            )
        if self.secret is None:
            raise ValueError("secret is missing: nodes prove by it that they belong to the cluster")
        return self

    @property
    def is_on(self) -> bool:
        """Whether this server is a node of a cluster."""
        return bool(self.peers or self.discover)

    @property
    def dns_server_address(self) -> BindAddress | None:
        """The DNS server that is asked about members; None: the system's."""
        return parse_bind_address(self.dns_server) if self.dns_server else None

    @property
    def redundancy(self) -> Redundancy:
        """How blobs are kept."""
        profile = None if self.fragments == "off" else parse_profile(self.fragments)
        return Redundancy(self.level, self.levels, profile, self.fragments_from_bytes)

    @property
    def members(self) -> dict[str, BindAddress]:
        """Where each member is reached, by name."""
        pairs = (peer.partition("=") for peer in self.peers)
        return {name: parse_bind_address(address) for name, _, address in pairs}

    @property
    def bind_address(self) -> BindAddress:
        """Where this member listens for others' metadata."""
        return parse_bind_address(self.bind) if self.bind else self.members[self.node_id]

    @property
    def copies_bind_address(self) -> BindAddress:
        """Where it listens for the bytes of objects."""
        return copies_address(self.bind_address)


def copies_address(address: BindAddress) -> BindAddress:
    """Where the bytes of objects are asked for of who is reached there for metadata."""
    return BindAddress(address.host, address.port + 1)


def check_member(name: str, address: str) -> None:
    """Returns if `peers` takes this one.

    Raises:
        ValueError: why it doesn't.
    """
    _member(f"{name}={address}")
