"""Rolling restarts: stops one node at a time, and only while the cluster can tolerate the outage.

A cluster node is stopped only while it holds the restart lock and `ok-to-stop` passes. The node
keeps the lock until it is ready again or has failed. After a failure, `ok-to-stop` fails for the
other nodes, so they keep serving with their old settings.

A node that is not running does not wait for the lock. Nodes also do not wait if no node of the
cluster is ready, because there is no service to protect and a node cannot become ready without its
peers.

All regions of a deployment share the lock, and single servers take it too. Clients can therefore
fail over to any other region, whether it replicates or has copies of their buckets.
"""

from __future__ import annotations

import logging
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.settings_file.cluster_section import CLUSTER, member_addresses
from rucket_platform.substrates.blockers import when_unblocked
from rucket_platform.substrates.cluster_checks import stop_blocker
from rucket_platform.substrates.peers import LocalPeers
from rucket_platform.substrates.substrate import ConfigStatus, NodeStatus, Observation
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rucket_platform.substrates.peers import Peers
    from rucket_platform.substrates.substrate import NodePlan

ALLOW_DOWNTIME = "RUCKET_ALLOW_DOWNTIME"
"""The environment variable that lists the regions whose nodes restart without `ok-to-stop`.

The names are separated by spaces.
"""

# No node is ready while a cluster elects a leader.
_ELECTION_TIMEOUT_S = 10.0

_logger = logging.getLogger(__name__)


def ensure_rolling(
    plan: NodePlan,
    observe: Callable[[], Observation],
    restart: Callable[[], None],
    peers: Peers | None = None,
) -> Observation:
    """Restart the node unless it is already running as planned.

    If a rolling restart is needed, the node first waits for its turn.

    Args:
        plan: The desired state of the node.
        observe: Returns the node's current state.
        restart: Starts or restarts the node as planned.
        peers: The nodes of the region. Defaults to the nodes on this machine.

    Raises:
        SubstrateError: Too few peers are ready, or `restart` failed.
    """
    observation = observe()
    if _is_as_planned(observation):
        return observation
    if observation.pid is None:
        restart()
        return observe()
    with wait_to_restart(plan, peers or LocalPeers(plan.directory)) as has_waited:
        # The node may only have been waiting for the other nodes.
        if not has_waited or not _is_as_planned(observe()):
            restart()
    return observe()


def with_time_to_join(plan: NodePlan, peers: Peers) -> NodePlan:
    """Extend the start timeout of a node that is being added to a running cluster.

    A member accepts the new node only after a restart, and the members restart one at a time. The
    new node therefore also gets the start timeout of each member that does not know it yet.
    """
    other_nodes = [name for name in member_addresses(plan.settings.sections) if name != plan.name]
    # Readiness does not matter, because the first restart may already have caused an election.
    with ThreadPoolExecutor(max_workers=max(1, len(other_nodes))) as pool:
        deployed = [settings for settings in pool.map(peers.settings, other_nodes) if settings]
    restart_count = sum(plan.name not in member_addresses(settings) for settings in deployed)
    return replace(plan, start_timeout_s=plan.start_timeout_s * (1 + restart_count))


@contextmanager
def wait_to_restart(plan: NodePlan, peers: Peers) -> Iterator[bool]:
    """Wait until it is safe to restart a running node.

    Yields True if the node had to pass the `ok-to-stop` check.

    Raises:
        SubstrateError: The node cannot be stopped safely.
    """
    if not plan.settings.sections.get(CLUSTER):
        with peers.deployment_lock():
            yield False
    elif _have_several_nodes_lost_their_settings(plan, peers):
        # Such nodes cannot be probed, so the check would fail although they still serve clients.
        with peers.region_lock():
            yield False
    elif _must_wait_to_stop(plan, peers):
        title = f"node {plan.region}/{plan.name} was left unchanged: it cannot be restarted safely"
        with wait_to_stop(plan, peers, title):
            yield True
    else:
        yield False


@contextmanager
def wait_to_stop(plan: NodePlan, peers: Peers, refusal: str) -> Iterator[None]:
    """Wait until the node passes `ok-to-stop`, and hold the region's lock during the block.

    Args:
        refusal: The start of the error message, which names the action that was not performed.

    Raises:
        SubstrateError: The check kept failing for `start_timeout_s`, and repair made no
            progress.
    """
    # Nodes that are being added become ready only after the current members have restarted.
    is_member = bool(member_addresses(plan.settings.sections))
    members = list(member_addresses(_current_settings(plan, peers))) if is_member else []
    with wait_to_stop_member(
        plan.region, plan.name, members, peers, refusal=refusal, timeout_s=plan.start_timeout_s
    ):
        yield


@contextmanager
def wait_to_stop_member(
    region: str, name: str, members: list[str], peers: Peers, *, refusal: str, timeout_s: float
) -> Iterator[None]:
    """Like `wait_to_stop`, for a caller that has the cluster's members instead of a plan."""
    if members and is_down(peers, members):
        yield
        return
    if region in _regions_with_downtime():
        _logger.warning(
            "%s is set, so the ok-to-stop check is skipped for node %s.", ALLOW_DOWNTIME, name
        )
        members = []

    def refuse(reason: str) -> SubstrateError:
        return SubstrateError(
            f"{refusal}: {reason} Stopping {name} now would cause an outage, so nothing was "
            "changed on that node. Run the command again later. To accept an outage instead, set "
            f"{ALLOW_DOWNTIME}={region}."
        )

    with when_unblocked(
        partial(stop_blocker, name, members, peers),
        title=f"Waiting to stop node {name}",
        wait_timeout_s=timeout_s,
        refuse=refuse,
        lock=peers.region_lock,
    ):
        yield


def is_downtime_allowed(plan: NodePlan) -> bool:
    """Whether the operator accepts an outage of the node's region."""
    return plan.region in _regions_with_downtime()


def _regions_with_downtime() -> list[str]:
    return os.environ.get(ALLOW_DOWNTIME, "").split()


def _is_as_planned(observation: Observation) -> bool:
    return observation == Observation(NodeStatus.RUNNING, ConfigStatus.AS_DECLARED, observation.pid)


def _current_settings(plan: NodePlan, peers: Peers) -> Mapping[str, Any]:
    """Return a running node's settings. If its file is gone, assume the planned settings."""
    return peers.settings(plan.name) or plan.settings.sections


def _have_several_nodes_lost_their_settings(plan: NodePlan, peers: Peers) -> bool:
    other_nodes = member_addresses(plan.settings.sections).keys() - {plan.name}
    return (
        bool(other_nodes)
        and not peers.settings(plan.name)
        and any(not peers.settings(name) and not peers.host_problem(name) for name in other_nodes)
    )


def _must_wait_to_stop(plan: NodePlan, peers: Peers) -> bool:
    """Return whether the change can be applied by a rolling restart.

    If the peer addresses or the cluster secret change, a restarted node could not communicate with
    nodes that have the old settings, so all nodes must restart together. Adding or removing nodes
    does not prevent a rolling restart.
    """
    planned = plan.settings.sections
    current = _current_settings(plan, peers)
    if current.get(CLUSTER, {}).get("secret") != planned[CLUSTER]["secret"]:
        return False
    before, after = member_addresses(current), member_addresses(planned)
    return all(before[name] == after[name] for name in before.keys() & after.keys())


def is_down(peers: Peers, members: list[str]) -> bool:
    """Return True if no node becomes ready within the time allowed for a leader election."""
    return not poll(lambda: bool(peers.ready(members)), timeout_s=_ELECTION_TIMEOUT_S)
