"""A Rucket of a run's own: its processes end with the run, its folder goes with them."""

from __future__ import annotations

import secrets
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import httpx

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import AdminApiError, TargetError
from rucket_platform.settings_file.server_config import ServerSettings
from rucket_platform.substrates.local_process import LocalProcesses
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.ports import find_free
from rucket_platform.substrates.substrate import NodePlan
from rucket_platform.targets.target import Account, Target
from rucket_platform.wait import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rucket_platform.topology import SettingValue

_HOST = "127.0.0.1"
_START_TIMEOUT_S = 180.0  # on a machine that has other work, too


@dataclass(frozen=True, slots=True)
class WantedUser:
    """A user that a run needs besides root."""

    name: str
    display_name: str = ""
    email: str = ""


def plan_server(
    directory: Path,
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    command_prefix: tuple[str, ...] = (),
    *,
    name: str = "own",
    ports: tuple[int, int] | None = None,
    root: AccessKeyPair | None = None,
    s3_region: str = "us-east-1",
) -> NodePlan:
    """A node on this machine as it shall be.

    Args:
        settings: Sections of its `rucket.toml`.
        command_prefix: What runs the server's command; it has to become it (exec).
        name: Among the nodes of a cluster.
        ports: For S3 and for metrics; some that are free if not given.
        root: Its root credentials; new ones if not given.
        s3_region: What requests to it are signed for.
    """
    port, metrics_port = ports or find_free(_HOST, 2)
    root = root or new_root()
    return NodePlan(
        region="own",
        name=name,
        directory=directory,
        command=(*command_prefix, sys.executable, "-m", "rucket"),
        settings=ServerSettings(
            bind=_HOST,
            port=port,
            metrics_port=metrics_port,
            s3_region=s3_region,
            data_dir=str(directory / "data"),
            access_key_id=root.access_key_id,
            secret_access_key=root.secret_access_key,
            sections=settings or {},
        ),
        start_timeout_s=_START_TIMEOUT_S,
    )


def new_root() -> AccessKeyPair:
    """Root credentials that nobody knows yet."""
    return AccessKeyPair("root-" + secrets.token_hex(6), secrets.token_hex(20))


class OwnServer:
    """One node on this machine. `start` after a stop or a kill goes on with the same data."""

    def __init__(self, plan: NodePlan, users: tuple[WantedUser, ...] = ()) -> None:
        self._substrate = LocalProcesses()
        self._users = users
        self._accounts: tuple[Account, ...] = ()
        self.plan = plan

    @property
    def endpoint(self) -> str:
        """Where it answers."""
        return f"http://{_HOST}:{self.plan.settings.port}"

    @property
    def log(self) -> bytes:
        """What it has written to its standard output and error."""
        return NodeFiles(self.plan.directory).log.read_bytes()

    def start(self) -> Target:
        """Run it, and make its users the first time.

        Raises:
            SubstrateError: It did not start.
        """
        pid = self._substrate.ensure(self.plan).pid
        if pid is None:
            raise TargetError(f"the server in {self.plan.directory} ended right after it started")
        if not self._accounts:
            self._accounts = self._make_users()
        return Target(
            name="Rucket",
            endpoints=(self.endpoint,),
            s3_region=self.plan.settings.s3_region,
            accounts=self._accounts,
            metrics=(f"http://{_HOST}:{self.plan.settings.metrics_port}/metrics",),
            pids=(pid,),
        )

    def change_settings(self, section: str, values: Mapping[str, SettingValue]) -> None:
        """Change keys of one section. The next `start` applies them, by a restart if necessary."""
        settings = self.plan.settings
        sections = {**settings.sections, section: {**settings.sections.get(section, {}), **values}}
        self.plan = replace(self.plan, settings=replace(settings, sections=sections))

    def stop(self) -> None:
        """End its processes; its data stays."""
        self._substrate.remove(
            self.plan.directory, Path(self.plan.settings.data_dir), delete_data=False
        )

    def lose_data(self) -> None:
        """Remove all that it has stored, as if its disk were lost. It doesn't run."""
        shutil.rmtree(self.plan.settings.data_dir)

    def copy_data(self) -> None:
        """Keep all that it has stored as it is now. It doesn't run."""
        shutil.copytree(
            self.plan.settings.data_dir, self._copy, ignore=shutil.ignore_patterns("*.sock")
        )

    def restore_data(self) -> None:
        """Have it find what was copied, and nothing that came later. It doesn't run."""
        self.lose_data()
        shutil.move(self._copy, self.plan.settings.data_dir)

    def damage_log(self) -> None:
        """Overwrite the beginning of each file of its log. It doesn't run."""
        for path in Path(self.plan.settings.data_dir).glob("wal/*.wal"):
            with path.open("r+b") as file:
                file.write(b"?" * 4096)

    @property
    def _copy(self) -> str:
        return f"{self.plan.settings.data_dir}.copy"

    def _make_users(self) -> tuple[Account, ...]:
        settings = self.plan.settings
        admin = AdminClient(
            Connection(
                self.endpoint,
                settings.s3_region,
                settings.access_key_id,
                settings.secret_access_key,
            )
        )
        accounts = []
        for user in self._users:
            record = admin.create_user(
                user.name, display_name=user.display_name or None, email=user.email or None
            )
            key = AccessKeyPair(f"{user.name}-{secrets.token_hex(6)}", secrets.token_hex(20))
            admin.create_access_key(user.name, key)
            accounts.append(
                Account(
                    name=record.name,
                    access_key_id=key.access_key_id,
                    secret_access_key=key.secret_access_key,
                    canonical_id=record.canonical_id,
                    display_name=record.display_name,
                    email=record.email or "",
                )
            )
        canonical_id = self._canonical_id_of_root(admin)
        return (
            Account("root", settings.access_key_id, settings.secret_access_key, canonical_id),
            *accounts,
        )

    def _canonical_id_of_root(self, admin: AdminClient) -> str:
        found: list[str] = []

        def is_answered() -> bool:
            try:
                root = admin.find_user("root")
            except AdminApiError as error:
                if error.status != httpx.codes.SERVICE_UNAVAILABLE:
                    raise
                return False  # the nodes of a cluster may just be choosing another leader
            found.append(root.canonical_id if root is not None else "")
            return True

        wait_until(is_answered, timeout_s=_START_TIMEOUT_S, what=f"{self.plan.name} to answer")
        return found[0]


class OwnServers:
    """Several nodes that know each other, on this machine."""

    def __init__(self, servers: Iterable[OwnServer]) -> None:
        self.servers = tuple(servers)

    def start(self) -> tuple[Target, ...]:
        """Run all at the same time, since none may be ready before most are.

        Raises:
            SubstrateError: One did not start.
        """
        with ThreadPoolExecutor(len(self.servers)) as threads:
            return tuple(threads.map(lambda server: server.start(), self.servers))

    def stop(self) -> None:
        """End all processes; the data stays."""
        with ThreadPoolExecutor(len(self.servers)) as threads:
            list(threads.map(lambda server: server.stop(), self.servers))


@contextmanager
def own_server(
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    users: tuple[WantedUser, ...] = (),
    directory: Path | None = None,
    command_prefix: tuple[str, ...] = (),
) -> Iterator[OwnServer]:
    """A server, not started yet; ended, and its folder removed, when the context ends.

    Args:
        settings: Sections of its `rucket.toml`.
        users: Whom it knows besides root.
        directory: Where its data lies; a temporary folder if not given.
        command_prefix: What runs the server's command; it has to become it (exec).
    """
    folder = directory or Path(tempfile.mkdtemp(prefix="rucket-own-"))
    server = OwnServer(plan_server(folder / "node", settings, command_prefix), users)
    try:
        yield server
    finally:
        with interrupts_deferred():
            server.stop()
            shutil.rmtree(folder, ignore_errors=True)
