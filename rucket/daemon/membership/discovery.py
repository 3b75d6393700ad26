"""Discovers the nodes of a cluster from ``cluster.discover``.

::

    first start   poll every second until the expected number of nodes is found, and write
                  state/members.json once all startup checks have passed
    later starts  read state/members.json and refresh the addresses with a single query
    at run time   poll every `RECHECK_INTERVAL_S` and write changed addresses to state/members.json

Discovery never changes the set of nodes, because a DNS mistake could otherwise cost the cluster its
quorum. It does update addresses, including those of nodes that were added later. This is safe
because each node authenticates with the cluster secret. With `cluster.discover_names`, it also
corrects the names that the first start could only guess.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn, override

from pydantic import PrivateAttr, ValidationError

from rucket.config.tables.cluster import (
    NODE_COUNT_MAX,
    ClusterSettings,
    add_node_command,
    check_member,
    describe_collision,
)
from rucket.config.tables.discovery import Ec2Source, HostsSource, parse_source
from rucket.daemon.membership.identity import identity_of
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from rucket.model.encoding.bind_address import NOWHERE, BindAddress, describe_address, ports_collide
from rucket.model.errors import (
    ConfigurationError,
    CorruptionError,
    DataDirectoryError,
    OperatingError,
    StorageFullError,
)
from rucket.model.records import NodeState
from rucket.net.cluster.ec2_members import Ec2MemberFinder
from rucket.net.cluster.host_members import HostMemberFinder, is_local_address
from rucket.net.cluster.named_members import NamedMemberFinder, ask_name
from rucket.observe.log import get_logger
from rucket.runtime.system import SystemClock
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from rucket.config.settings import Settings
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.member_finder import MemberFinder
    from rucket.ports.tasks import Tasks

POLL_INTERVAL_S: Final = 1.0
RECHECK_INTERVAL_S: Final = 10.0


MemberAddresses = dict[str, BindAddress]

_log = get_logger(__name__)


class DiscoveredCluster(ClusterSettings):
    """The ``[cluster]`` settings after discovery. Node addresses are read from the registry on each
    access, because the maintenance process updates them when a node moves.
    """

    _registry: MemberRegistry | None = PrivateAttr(None)
    _cached_members: MemberAddresses = PrivateAttr(default_factory=dict)
    _configured: ClusterSettings | None = PrivateAttr(None)

    @classmethod
    def of(
        cls, configured: ClusterSettings, members: MemberAddresses, registry: MemberRegistry
    ) -> DiscoveredCluster:
        """Returns a copy of the configured settings with the discovered nodes filled in.

        Raises:
            ConfigurationError: the nodes are not a valid cluster or do not include this server.
        """
        local_name = _local_node_name(configured.node_id, members)
        overrides = {
            "discover": "",
            "node_id": local_name,
            "peers": tuple(f"{name}={address}" for name, address in sorted(members.items())),
            "bind": configured.bind or str(_listen_address(members[local_name])),
        }
        try:
            found = cls(**{**dict(configured), **overrides})
        except ValidationError as error:
            reason = "; ".join(details["msg"] for details in error.errors(include_url=False))
            raise ConfigurationError(
                f"the nodes found by cluster.discover do not form a valid cluster: {reason}"
            ) from None
        found._registry, found._cached_members, found._configured = registry, members, configured
        return found

    @override
    def _check_ports(self) -> None:
        """Accepts any addresses, because those of absent nodes may be outdated or `NOWHERE`."""

    @property
    @override
    def members(self) -> MemberAddresses:
        if self._registry is None:
            return super().members  # during validation
        # If the registry is unreadable, keep the last known addresses.
        with suppress(OperatingError):
            self._cached_members = self._registry.read() or self._cached_members
        return self._cached_members

    def persist_members(self) -> None:
        """On the first start, durably records the discovered nodes for later starts.

        Raises:
            OperatingError: the node registry cannot be read or written.
        """
        assert self._registry is not None, "the constructor `of` sets this attribute"
        if not self._registry.read():
            self._registry.write(self._cached_members)
        if self.discover_names:
            with suppress(StorageFullError):  # A node with a full disk must start.
                self._registry.write_own_name(self.node_id)

    def watch(self) -> MemberWatch:
        """Returns a watcher that detects changed node addresses.

        Raises:
            ConfigurationError: see `build_finder`.
        """
        assert self._configured is not None, "the constructor `of` sets this attribute"
        assert self._registry is not None, "the constructor `of` sets this attribute"
        return MemberWatch(_correcting_finder(self._configured), self._registry, self.node_id)


def with_members(settings: Settings, clock: Clock, sleep: Callable[[float], None]) -> Settings:
    """Returns the settings with the cluster's nodes filled in, if discovery is configured.

    If the caller starts a server with these settings, it must also call `write_members`. This
    function blocks for at most `cluster.discover_timeout_s` plus the duration of a query.

    Raises:
        ConfigurationError: this server is not among the nodes, or a setting is invalid.
        OperatingError: not all nodes were found, or the node registry cannot be accessed.
    """
    requested = settings.cluster
    if not requested.discover:
        return settings
    registry = MemberRegistry(OsDisk(), settings.storage.directory.members)
    finder = _correcting_finder(requested)
    try:
        is_first_start = not registry.read()
    except CorruptionError as error:
        raise DataDirectoryError(
            f"{error}. Remove that file to repeat the initial node discovery"
        ) from error
    if is_first_start:
        members = await_members(
            finder, requested.expect_nodes, requested.discover_timeout_s, clock, sleep
        )
        if collision := describe_collision(members):
            raise ConfigurationError(
                f"the nodes found by cluster.discover do not form a valid cluster: {collision}"
            )
    else:
        members = MemberWatch(finder, registry, requested.node_id or _host_name()).check()
        if len(members) != requested.expect_nodes:
            _log.warning(
                "cluster.expect_nodes is ignored, because it applies only to the first start of "
                "a cluster",
                members=sorted(members),
            )
    if isinstance(finder, NamedMemberFinder) and finder.twin is not None:
        raise ConfigurationError(
            f"the running node at {finder.twin[0]} already has this node's name, "
            f"{requested.node_id}. If the drives of one node are a copy, stop that node and mount "
            "the right drives. If one node was started with empty drives, stop it, empty its "
            "drives, and give it a host that no node has had"
        )
    cluster = DiscoveredCluster.of(requested, members, registry)
    _log.info(
        "discovered the cluster's nodes",
        node=cluster.node_id,
        members={name: describe_address(address) for name, address in members.items()},
    )
    return settings.model_copy(update={"cluster": cluster})


def write_members(settings: Settings) -> None:
    """Records the nodes that `with_members` found on the first start. Call this with the data
    directory locked, after all startup checks have passed.

    The nodes of one machine get new ports at each start, which backups and restores need to know.

    Raises:
        OperatingError: the node registry cannot be read or written.
    """
    if isinstance(settings.cluster, DiscoveredCluster):
        settings.cluster.persist_members()
    elif settings.is_one_machine:
        with suppress(StorageFullError):  # A node with a full disk must start, to allow deletes.
            registry = MemberRegistry(OsDisk(), settings.storage.directory.members)
            registry.write(settings.cluster.members)


def _correcting_finder(cluster: ClusterSettings) -> MemberFinder:
    finder = build_finder(cluster)
    if not cluster.discover_names:
        return finder
    own = cluster.node_id or _host_name()
    identity = identity_of(cluster.model_copy(update={"node_id": own}), SystemClock())
    return NamedMemberFinder(finder, own, partial(ask_name, identity))


def build_finder(cluster: ClusterSettings) -> MemberFinder:
    """Builds the node discovery client for `cluster.discover`.

    Raises:
        ConfigurationError: a required file cannot be read.
    """
    source = parse_source(cluster.discover)
    if isinstance(source, Ec2Source):
        return Ec2MemberFinder(cluster.ec2.build_query(source.tag, source.value))
    if isinstance(source, HostsSource):
        return HostMemberFinder(source.hosts)
    # Import lazily, so that the DNS library does not take up memory in every process.
    from rucket.net.cluster.dns_members import DnsMemberFinder

    server = cluster.dns_server_address
    return DnsMemberFinder(
        source.name, source.port, None if server is None else (server.host, server.port)
    )


def await_members(
    finder: MemberFinder,
    expected: int,
    timeout_s: float,
    clock: Clock,
    sleep: Callable[[float], None],
) -> MemberAddresses:
    """Polls until the expected number of nodes is found and two consecutive queries agree.

    Returns the nodes in sorted order.

    Raises:
        OperatingError: the timeout expired.
    """
    deadline_s = clock.monotonic_s() + timeout_s
    previous: MemberAddresses = {}
    reported: object = None
    while True:
        members, problems = _poll(finder)
        if len(members) == expected and members == previous:
            return members
        previous = members
        if reported != (reported := (sorted(members), problems)):
            _log.info(
                "looking for the nodes of the cluster",
                found=sorted(members),
                missing=max(0, expected - len(members)),
                **({"reason": "; ".join(problems)} if problems else {}),
            )
        if clock.monotonic_s() >= deadline_s:
            found = f"{len(members)} ({', '.join(members) or 'none'})"
            if len(members) > expected:
                reason = (
                    "remove the extra nodes from the discovery source, or raise "
                    "cluster.expect_nodes"
                )
            else:
                reason = "; ".join(problems) or "start the missing nodes and check their logs"
            raise OperatingError(
                f"cluster.discover expected {expected} nodes but found {found} within "
                f"{timeout_s:g} s: {reason}"
            )
        sleep(POLL_INTERVAL_S)


class MemberWatch:
    """Compares the advertised node addresses with the recorded addresses."""

    def __init__(self, finder: MemberFinder, registry: MemberRegistry, own: str = "") -> None:
        self._own = own
        self._finder = finder
        self._registry = registry
        self._unknown_nodes: list[str] = []

    def check(self, added: Collection[str] | None = None) -> MemberAddresses:
        """Returns the nodes with their current addresses, and records any changes.

        This call blocks.

        Args:
            added: the cluster's current nodes. Nodes that joined after the first start are also
                recorded, up to `NODE_COUNT_MAX` names in total. None before the index is open.

        Raises:
            OperatingError: the node registry cannot be read or written.
        """
        known = self._registry.read()
        found, problems = _poll(self._finder)
        if problems:
            _log.debug("discovery has not found all nodes yet", reason="; ".join(problems))
        if added is not None:
            known = self._correct_guesses(known, found, added)
        added = added or ()
        taken = {found[name] for name in found.keys() & known.keys()}
        unknown_nodes = sorted(
            name for name in found.keys() - known.keys() - set(added) if found[name] not in taken
        )
        if unknown_nodes and unknown_nodes != self._unknown_nodes:
            _log.warning(
                "ignoring discovered nodes that do not belong to the cluster",
                others=unknown_nodes,
                members=sorted(known),
                missing=sorted(known.keys() - found.keys()),
                to_add_them="; ".join(add_node_command(it, found[it]) for it in unknown_nodes),
            )
        self._unknown_nodes = unknown_nodes
        free_slots = NODE_COUNT_MAX - len(known)
        names = {
            *known,
            *sorted(found.keys() & (set(added) - known.keys()))[:free_slots],
        } & found.keys()
        moved = {name: found[name] for name in sorted(names) if found[name] != known.get(name)}
        for name, address in moved.items():
            if name in known:
                _log.warning(
                    "a node's address has changed",
                    member=name,
                    before=describe_address(known[name]),
                    address=str(address),
                )
        for name in sorted(known.keys() - found.keys() - {self._own}):
            if any(ports_collide(known[name], found[each]) for each in names):
                _log.warning("another node has the last address of an absent node", member=name)
                moved[name] = NOWHERE
        if moved:
            known |= moved
            self._registry.write(known)
        return known

    def _correct_guesses(
        self, known: MemberAddresses, found: MemberAddresses, added: Collection[str]
    ) -> MemberAddresses:
        """Replaces the names that this node guessed because it started before its moved peers.

        A wrong name would count as a node, and would change this node's placement of blobs. A name
        that the index has is never replaced, and the number of nodes stays the same.
        """
        if not isinstance(self._finder, NamedMemberFinder):
            return known
        answered = sorted(self._finder.answered & found.keys())
        real = [name for name in answered if name not in known and (name in added or not added)]
        taken = {NOWHERE, *(found[name] for name in answered)}
        unconfirmed = sorted(known.keys() - found.keys() - {*added, self._own})
        wrong = [name for name in unconfirmed if known[name] in taken]
        corrected = dict(known)
        for guess, name in zip(wrong, real, strict=False):
            _log.warning("a node's name was guessed wrongly", guess=guess, member=name)
            del corrected[guess]
            corrected[name] = found[name]
        if corrected != known:
            self._registry.write(corrected)
        return corrected


async def follow_members(tasks: Tasks, watch: MemberWatch, index: IndexReader) -> NoReturn:
    """Periodically checks whether any cluster node in `index` has changed its address."""
    while True:
        try:
            with index.snapshot() as snapshot:
                nodes = cluster_nodes(snapshot)
            added = [node.name for node in nodes if node.state is not NodeState.GONE]
            await tasks.run_blocking(watch.check, added)
        except OperatingError as error:
            _log.warning("cannot look up the addresses of the nodes", reason=str(error))
        await tasks.sleep(RECHECK_INTERVAL_S)


def _poll(finder: MemberFinder) -> tuple[MemberAddresses, list[str]]:
    """Returns the valid advertised nodes in sorted order, and messages about invalid entries."""
    found = finder.find()
    members: MemberAddresses = {}
    problems = list(found.problems)
    for name, (host, port) in sorted(found.members.items()):
        address = BindAddress(host, port)
        try:
            check_member(name, str(address))
        except ValueError as error:
            problems.append(str(error))
        else:
            members[name] = address
    return members, problems


def _local_node_name(node_id: str, members: MemberAddresses) -> str:
    """Determines this server's node name. Uses `node_id` if it is set. Otherwise tries the host
    name, and then the node whose address belongs to this machine.

    Raises:
        ConfigurationError: no discovered node matches.
    """
    host_name = _host_name()
    local_names = (
        [] if node_id else [name for name, each in members.items() if is_local_address(each.host)]
    )
    for name in (
        node_id,
        *([] if node_id else [host_name]),
        *(local_names if len(local_names) == 1 else []),
    ):
        if name in members:
            return name
    raise ConfigurationError(
        f"this server's name, {node_id or host_name!r}, is not among the discovered nodes "
        f"({', '.join(members)}): set cluster.node_id (--node-id) to the correct name"
    )


def _host_name() -> str:
    return socket.gethostname().partition(".")[0].lower()


def _listen_address(local_address: BindAddress) -> BindAddress:
    """Returns the node's own address, or the wildcard address if that address is not local."""
    if is_local_address(local_address.host):
        return local_address
    return BindAddress("::" if ":" in local_address.host else "0.0.0.0", local_address.port)  # noqa: S104 - see above
