"""Runs one machine with parity, from the startup checks to shutdown."""

from __future__ import annotations

import os
from contextlib import ExitStack
from typing import TYPE_CHECKING

from rucket.cluster.machine_layout import layout_for
from rucket.daemon.clock_watch import start_guard, trusted_time_file
from rucket.daemon.machine.addresses import reserve_addresses, reserve_shared
from rucket.daemon.machine.creation import plan_store
from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.node_settings import node_settings, plan_node
from rucket.daemon.machine.supervisor import MachineSupervisor
from rucket.daemon.preflight import check_addresses
from rucket.daemon.process import prepare_children
from rucket.daemon.process_control import raise_open_files_limit, use_one_arena
from rucket.daemon.server import exit_on_signals
from rucket.daemon.start_checks import check_start
from rucket.daemon.subsystems import SUBSYSTEMS, configured_modules
from rucket.daemon.supervisor import CONSOLE_MODULE, ROLE_MODULES
from rucket.daemon.version import VERSION
from rucket.datadir.access import is_in_use
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import (
    DiskRecord,
    DiskSurvey,
    find_store,
    format_paths,
    write_record,
)
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, DataDirectoryError
from rucket.net.cluster.member_identity import MemberIdentity
from rucket.observe.log import configure_logging, get_logger
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.daemon.handshake import ExitCode
    from rucket.datadir.machine_disks import DiskState, Store

_log = get_logger(__name__)


def run_machine(settings: Settings, on_ready: Callable[[], None]) -> ExitCode:
    """Runs the nodes on `machine.disks` until this process receives a stop signal.

    Raises:
        OperatingError: the machine cannot start.
    """
    pretty = settings.logging.format == "pretty"
    configure_logging(settings.logging.level, pretty=pretty, process="supervisor")
    os.umask(0o077)
    raise_open_files_limit()
    use_one_arena()
    paths, clock = settings.machine.disks, SystemClock()
    survey = DiskSurvey(paths, clock)
    with ExitStack() as stack:
        with exit_on_signals():
            check_addresses(settings)
            states = survey.poll_at_startup()
            store = find_store(states)
            if store is None:
                store = plan_store(settings, states)
                _check_nodes(settings, store, dict(enumerate(paths)))
                for number, path in enumerate(paths):
                    write_record(path, DiskRecord(number, store))
                states = survey.poll()
            disks = _open_disks(settings, store, states)
            _start_clock(disks)
            stack.enter_context(reserve_shared(settings.server.bind_address))
            layout = layout_for(len(store.disks))
            addresses = reserve_addresses(settings, layout.nodes, stack)
            console = [CONSOLE_MODULE] if settings.console.enabled else []
            # The processes then share the tables that OpenSSL builds on its first use.
            MemberIdentity("machine", store.store_id, clock)
            subsystems = [*SUBSYSTEMS["cluster"], *configured_modules(settings)]
            prepare_children([*ROLE_MODULES.values(), *console, *subsystems])

        def announce() -> None:
            _log.info(
                "ready",
                version=VERSION,
                endpoint=settings.server.endpoint,
                disks=format_paths(paths),
                fragments=str(layout.profile),
                nodes=len(layout.nodes),
            )
            on_ready()

        return MachineSupervisor(settings, clock, survey, disks, addresses, announce).run()


def check_machine_start(settings: Settings) -> bool:
    """Runs the startup checks without writing anything, and returns whether a server is running.

    Raises:
        OperatingError: the machine cannot start.
    """
    states = DiskSurvey(settings.machine.disks, SystemClock()).poll_at_startup()
    store = find_store(states)
    if store is None:
        store, paths = plan_store(settings, states), dict(enumerate(settings.machine.disks))
    else:
        disks = _open_disks(settings, store, states)
        disks.report_changes()
        paths = disks.working
    return _check_nodes(settings, store, paths)


def _open_disks(settings: Settings, store: Store, states: Mapping[Path, DiskState]) -> DiskSet:
    if len(states) > len(store.disks):
        raise ConfigurationError(
            f"the store on {format_paths(states)} was created with {len(store.disks)} disks, and "
            f"cannot use {len(states)}. Remove the new paths. To add capacity, grow the machine "
            "into a cluster, as described in docs/guides/one-machine.md"
        )
    disks = DiskSet(store, assumes_separate_disks=settings.storage.assume_separate_disks)
    disks.update(states)
    if not disks.allows_quorum:
        disks.report_changes()
        raise DataDirectoryError(
            f"only {len(disks.working)} of the store's {len(store.disks)} disks are usable, and "
            "they hold too few copies of the metadata. Mount the other disks, and list all disks "
            "of the store"
        )
    return disks


def _start_clock(disks: DiskSet) -> None:
    """Starts one guarded clock for all nodes, so that a client of any node can confirm a jump."""
    paths = (disks.store.data_dir(number, path) for number, path in disks.working.items())
    directories = (DataDirectory(str(path), OsDisk()) for path in paths)
    start_guard(GUARDED_CLOCK, *map(trusted_time_file, directories))


def _check_nodes(settings: Settings, store: Store, paths: Mapping[int, Path]) -> bool:
    names = layout_for(len(store.disks)).nodes
    plans = [plan for name in names if (plan := plan_node(store, name, paths))]
    is_running = any(is_in_use(plan.data_dir) for plan in plans)
    if not is_running:
        check_addresses(settings)
    with ExitStack() as stack:
        addresses = reserve_addresses(settings, names, stack)
        for plan in plans:
            metrics = addresses.metrics[plan.name]
            check_start(node_settings(settings, store, plan, addresses.peers, metrics))
    return is_running
