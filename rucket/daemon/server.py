"""Runs a complete server, from the startup checks to shutdown."""

from __future__ import annotations

import os
import posixpath
import signal
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from rucket.config.declarations import read_declarations
from rucket.daemon.children.handshake import ExitCode
from rucket.daemon.declarations import DECLARATIONS
from rucket.daemon.membership.discovery import with_members, write_members
from rucket.daemon.monitors.clock_watch import start_guard, trusted_time_file
from rucket.daemon.monitors.device_monitor import member_of
from rucket.daemon.repair.index_repair import IndexRepair
from rucket.daemon.startup.preflight import (
    check_addresses,
    check_member_addresses,
    register_master_key,
)
from rucket.daemon.startup.root_key import prepare_root_key, publish_generated_key
from rucket.daemon.startup.start_checks import check_data, check_machine
from rucket.daemon.supervising.supervisor import ROLE_MODULES, Supervisor
from rucket.daemon.version import VERSION
from rucket.datadir.access import prepare_data_directory
from rucket.datadir.damaged_metadata import set_damage_aside
from rucket.datadir.data_directory import LOCK_NAME
from rucket.datadir.ownership import mark_takeover
from rucket.datadir.remembered_mounts import remember_mounts
from rucket.devices.node_devices import prepare_node_devices
from rucket.disk import file_status
from rucket.disk.copy_on_write import disable_copy_on_write
from rucket.disk.os_disk import OsDisk, pin_directory
from rucket.model.errors import OperatingError
from rucket.observe.log import configure_logging, get_logger
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.runtime.system import SystemClock
from rucket.store.reserve import Reserve
from rucket.store.watermark_files import remove_gateway_watermarks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rucket.config.settings import Settings

_log = get_logger(__name__)


def run_server(
    settings: Settings,
    on_ready: Callable[[Settings], None],
    role_modules: Mapping[str, str] = ROLE_MODULES,
) -> ExitCode:
    """Runs a server in this process and its children until it receives a stop signal.

    Args:
        on_ready: called once, when the server is ready, with settings that include the root key.
        role_modules: the module to run for each process role.

    Raises:
        OperatingError: the server cannot start or cannot continue.
    """
    pretty = settings.logging.format == "pretty"
    configure_logging(settings.logging.level, pretty=pretty, process="supervisor")
    settings.outbound.activate()
    settings = check_machine(settings)
    DECLARATIONS.prepare(read_declarations(settings))
    is_first_start = not file_status.exists(settings.storage.data_dir / LOCK_NAME)
    if is_first_start:  # check first, so that a refused start creates no directory
        settings = _check_data_and_addresses(settings)
    lock_descriptor = prepare_data_directory(settings.storage.data_dir)
    with ExitStack() as stack:
        stack.callback(os.close, lock_descriptor)
        stack.enter_context(pin_directory(settings.storage.data_dir / LOCK_NAME, lock_descriptor))
        Reserve(OsDisk(), str(settings.storage.data_dir)).release_for_start()
        # Check again under the lock, because another process may have changed the directory.
        settings = _check_data_and_addresses(settings)
        # These writes affect later starts, so they come after all checks. A refused start leaves
        # the format of the data directory unchanged.
        prepare_node_devices(settings.storage, member=member_of(settings))
        mark_takeover(settings.storage.data_dir)
        settings = prepare_root_key(settings)
        register_master_key(settings)
        write_members(settings)
        if settings.is_one_machine:  # Earlier gateways died with the previous holder of the lock.
            remove_gateway_watermarks(OsDisk(), settings.storage.directory.watermarks)
        else:  # The nodes of one machine share its supervisor's clock.
            start_guard(GUARDED_CLOCK, trusted_time_file(settings.storage.directory))
            node_id = settings.storage.directory.read_identity().node_id
            remember_mounts([settings.storage.data_dir], node_id)

        def announce() -> None:
            _log.info(
                "node is ready" if settings.is_one_machine else "ready",
                version=VERSION,
                endpoint=settings.server.endpoint,
                data_dir=str(settings.storage.data_dir),
                workers=settings.server.workers,
            )
            on_ready(settings)

        _repair_metadata(settings)
        stack.enter_context(publish_generated_key(settings))
        while True:
            _prepare_index_directory(settings.storage.directory.index)
            supervisor = Supervisor(
                settings, SystemClock(), lock_descriptor, announce, role_modules
            )
            try:
                return supervisor.run()
            except OperatingError:
                if supervisor.was_signalled or not _repair_metadata(settings):
                    raise


def _prepare_index_directory(index_path: str) -> None:
    # A repair may have moved the directory aside. The node process reports any error.
    with suppress(OperatingError):
        OsDisk().make_directory(posixpath.dirname(index_path))
    disable_copy_on_write(index_path)


def _repair_metadata(settings: Settings) -> bool:
    """Performs the repairs that a child process has requested. Returns whether there were any."""
    directory, disk = settings.storage.directory, OsDisk()
    with exit_on_signals():
        repair = IndexRepair(directory, disk, is_member=settings.cluster.is_enabled)
        is_rebuilt = repair.rebuild_if_requested()
        is_set_aside = set_damage_aside(directory, disk)
        if is_set_aside:
            repair.report_replaced()
        return is_rebuilt or is_set_aside


def _check_data_and_addresses(settings: Settings) -> Settings:
    """Checks the data and the listen addresses, and discovers the cluster's nodes.

    Returns the settings, updated to include those nodes.
    """
    check_data(settings)
    if not settings.is_one_machine:  # The machine's supervisor has checked the shared ports.
        check_addresses(settings)
    with exit_on_signals():
        settings = with_members(settings, SystemClock(), time.sleep)
    check_member_addresses(settings)
    return settings


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Makes SIGTERM and SIGINT exit this process while it has no children.

    Explicit handlers are needed because the process may be PID 1 in a container, and the kernel
    does not apply default signal actions to PID 1.
    """
    numbers = (signal.SIGTERM, signal.SIGINT)
    previous_handlers = [
        signal.signal(number, lambda *_: sys.exit(ExitCode.DRAINED)) for number in numbers
    ]
    try:
        yield
    finally:
        for number, handler in zip(numbers, previous_handlers, strict=True):
            signal.signal(number, handler)
