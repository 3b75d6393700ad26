"""Runs one machine with parity, from the startup checks to shutdown."""

from __future__ import annotations

import os
from contextlib import ExitStack
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.config.root_key import machine_secret, with_generated_secret
from rucket.daemon.children.process_control import raise_open_files_limit, use_one_arena
from rucket.daemon.machine.addresses import reserve_addresses, reserve_shared
from rucket.daemon.machine.creation import plan_store
from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.growth import begin_growth, find_growth
from rucket.daemon.machine.node_settings import memory_share, node_settings, plan_node
from rucket.daemon.machine.recovery import is_recovered
from rucket.daemon.machine.supervisor import MachineSupervisor
from rucket.daemon.monitors.clock_watch import start_guard, trusted_time_file
from rucket.daemon.server import exit_on_signals
from rucket.daemon.startup.preflight import check_addresses, warn_about_memory
from rucket.daemon.startup.start_checks import check_start
from rucket.daemon.supervising.process import prepare_children
from rucket.daemon.supervising.subsystems import SUBSYSTEMS, configured_modules
from rucket.daemon.supervising.supervisor import CONSOLE_MODULE, ROLE_MODULES
from rucket.daemon.version import VERSION
from rucket.datadir.access import is_in_use
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import (
    DiskSurvey,
    find_store,
    format_paths,
)
from rucket.datadir.machine_records import DiskRecord, write_record
from rucket.datadir.remembered_mounts import remember_mounts
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError, OperatingError
from rucket.net.cluster.member_identity import MemberIdentity
from rucket.observe.log import configure_logging, get_logger
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.daemon.children.handshake import ExitCode
    from rucket.datadir.machine_disks import DiskState
    from rucket.datadir.machine_records import Store

_log = get_logger(__name__)


def run_machine(settings: Settings, on_ready: Callable[[Settings], None]) -> ExitCode:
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
            if not _is_running(disks.store, disks.working):
                disks = _add_disks(settings, disks, survey)
            store = disks.store
            remember_mounts(disks.working.values(), store.store_id)
            warn_about_memory(memory_share(settings, store))
            _start_clock(disks)
            server = settings.server
            stack.enter_context(
                reserve_shared(server.bind_address, is_dual_stack=server.dual_stack)
            )
            layout = store.layout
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
            on_ready(with_generated_secret(settings, machine_secret(store)))

        return MachineSupervisor(settings, clock, survey, disks, addresses, announce).run()


def check_machine_start(
    settings: Settings, preview: Callable[[str], None] = lambda _: None
) -> bool:
    """Runs the startup checks without writing anything, and returns whether a server is running.

    Args:
        preview: receives the plan of a conversion or a growth.

    Raises:
        OperatingError: the machine cannot start.
    """
    states = DiskSurvey(settings.machine.disks, SystemClock()).poll_at_startup()
    store = find_store(states)
    if store is None:
        store = plan_store(settings, states, preview)
        paths = dict(enumerate(settings.machine.disks))
    else:
        disks = _open_disks(settings, store, states)
        if not _preview_growth(settings, disks, preview):
            disks.report_changes()
        paths = disks.working
    warn_about_memory(memory_share(settings, store))
    return _check_nodes(settings, store, paths)


def _preview_growth(settings: Settings, disks: DiskSet, preview: Callable[[str], None]) -> bool:
    is_confirmed = settings.machine.grow_to > len(disks.store.disks)
    try:
        growth = find_growth(settings, disks)
    except OperatingError as error:
        if is_confirmed:
            raise
        preview(f"The empty directories cannot be added: {error}.")
        return False
    if growth is not None:
        step = "The next start adds the disks."
        if not is_confirmed:
            step = f"To confirm, set machine.grow_to to {len(growth.after.disks)}, and restart."
        preview(f"{growth.describe()}\n{step}")
    return growth is not None


def _open_disks(settings: Settings, store: Store, states: Mapping[Path, DiskState]) -> DiskSet:
    is_separate = settings.storage.assume_separate_disks
    disks = DiskSet(store, assumes_separate_disks=is_separate)
    disks.update(states)
    if not disks.has_all_disks and is_recovered(disks):
        disks = DiskSet(store, assumes_separate_disks=is_separate, is_recovering=True)
        disks.update(states)
    usable = {*disks.working, *(disks.replacements.values() if disks.is_recovering else ())}
    has_metadata = any(numbers[0] in disks.working for numbers in store.layout.nodes.values())
    serves_reads = settings.machine.stale_reads and has_metadata
    if not (disks.allows_quorum or serves_reads) and len(usable) < len(store.disks):
        disks.report_changes()
        raise DataDirectoryError(
            f"only {len(disks.working)} of the store's {len(store.disks)} disks are usable, and "
            "they hold too few copies of the metadata. Mount the other disks, and list all disks "
            "of the store. If those disks are lost for good, run `rucket machine recover`. To read "
            "from the remaining disks, which may lack the latest writes, set machine.stale_reads"
        )
    return disks


def _add_disks(settings: Settings, disks: DiskSet, survey: DiskSurvey) -> DiskSet:
    """Adopts the disks that need no majority: those of a growth, and those of a recovery."""
    if settings.machine.grow_to > len(disks.store.disks):
        try:
            if (growth := find_growth(settings, disks)) is not None:
                _check_nodes(settings, disks.store, disks.working)
                begin_growth(growth, disks)
        except (OperatingError, OSError) as error:
            _log.error("cannot add the new disks", reason=str(error))
        states = survey.poll_at_startup()
        disks = _open_disks(settings, find_store(states) or disks.store, states)
    known = disks.store.disks
    added = [
        path
        for path, number in disks.replacements.items()
        if disks.is_recovering or not known[number].generation
    ]
    if not (added or disks.is_recovering):
        return disks
    if disks.is_recovering and not disks.store.recoveries:  # by `rucket cluster recover`
        disks.store = replace(disks.store, recoveries=(0,))
    disks.save_records()  # An interrupted growth may have reached only some of the old disks.
    disks.adopt(added)
    disks.save_records()
    opened = DiskSet(disks.store, assumes_separate_disks=disks.assumes_separate_disks)
    opened.update(survey.poll_at_startup())
    return opened


def _start_clock(disks: DiskSet) -> None:
    """Starts one guarded clock for all nodes, so that a client of any node can confirm a jump."""
    paths = (disks.store.data_dir(number, path) for number, path in disks.working.items())
    directories = (DataDirectory(str(path), OsDisk()) for path in paths)
    start_guard(GUARDED_CLOCK, *map(trusted_time_file, directories))


def _is_running(store: Store, paths: Mapping[int, Path]) -> bool:
    firsts = (numbers[0] for numbers in store.layout.nodes.values())
    return any(is_in_use(store.data_dir(each, paths[each])) for each in firsts if each in paths)


def _check_nodes(settings: Settings, store: Store, paths: Mapping[int, Path]) -> bool:
    names = store.layout.nodes
    plans = [plan for name in names if (plan := plan_node(store, name, paths))]
    is_running = _is_running(store, paths)
    if not is_running:
        check_addresses(settings)
    with ExitStack() as stack:
        addresses = reserve_addresses(settings, names, stack)
        for plan in plans:
            metrics = addresses.metrics[plan.name]
            check_start(node_settings(settings, store, plan, addresses.peers, metrics))
    return is_running
