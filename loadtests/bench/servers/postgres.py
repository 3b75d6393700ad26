"""Runs a Rucket cluster whose metadata is in its own PostgreSQL server."""

import os
import secrets
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self, override

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.servers.deployment import LOOPBACK, READY_TIMEOUT_S, Server, create_homes
from loadtests.bench.servers.postgres_relay import PostgresRelay
from loadtests.bench.servers.rucket import Rucket, Settings
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.substrates.ports import find_free
from rucket_platform.wait import poll

_NOBODY_ID = 65534
_AS_NOBODY = ("setpriv", f"--reuid={_NOBODY_ID}", f"--regid={_NOBODY_ID}", "--clear-groups")


def find_postgres() -> Path:
    """Return the `postgres` executable on the PATH, or else the newest Debian version."""
    installed = Path("/usr/lib/postgresql").glob("*/bin/postgres")
    found = shutil.which("postgres") or max(installed, default=None)
    if found is None:
        raise EndpointError("PostgreSQL was not found. Install it, or pass --postgres FILE.")
    return Path(found)


class Postgres:
    """A PostgreSQL server. Entering the context creates and starts it, and leaving deletes it.

    Args:
        folder: Where the server's directory is created. Every user must be able to enter it,
            because PostgreSQL refuses to run as root.
    """

    def __init__(self, folder: Path, program: Path) -> None:
        (home,), (self.port,) = create_homes(folder, 1), find_free(LOOPBACK, 1)
        self._prefix = _AS_NOBODY if os.geteuid() == 0 else ()
        self.program = program.resolve()
        arguments = ["-D", "data", "-h", LOOPBACK, "-p", str(self.port), "-k", "", "-N", "1000"]
        self.server = Server([*self._prefix, self.program, *arguments], home)
        self.url = f"postgresql://rucket@{LOOPBACK}:{self.port}/postgres"
        self.password_file = home / "password"

    def crash(self) -> None:
        """Stop the server without a checkpoint, if it is running."""
        if (process := self.server.process) is not None:
            process.send_signal(signal.SIGQUIT)  # SIGKILL would leak shared memory.
            poll(lambda: process.poll() is not None, timeout_s=READY_TIMEOUT_S)
        self.server.kill()

    def start(self) -> None:
        """Start the server on its existing data, and wait until it accepts connections."""
        probe = [str(self.program.with_name("pg_isready")), "-q", "-d", self.url]
        self.server.launch()
        if not poll(lambda: subprocess.call(probe) == 0, timeout_s=READY_TIMEOUT_S):
            raise EndpointError(
                f"PostgreSQL did not start. Its log ends with:\n{self.server.log_tail()}"
            )

    def __enter__(self) -> Self:
        """Create the database and start the server."""
        with ExitStack() as stack:
            stack.callback(self.__exit__)
            self._create_database()
            self.start()
            stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the server and delete its data."""
        with interrupts_deferred():
            self.crash()
            shutil.rmtree(self.server.home, ignore_errors=True)

    def _create_database(self) -> None:
        server, password = self.server, self.password_file
        password.touch(mode=0o600)
        password.write_text(secrets.token_hex(16))
        for path in (server.home, password) if self._prefix else ():
            os.chown(path, _NOBODY_ID, _NOBODY_ID)
        options = ["-D", "data", "-U", "rucket", "-A", "scram-sha-256", "--pwfile=password"]
        initdb = [*self._prefix, str(self.program.with_name("initdb")), "--no-locale", *options]
        done = subprocess.run(initdb, cwd=server.home, capture_output=True, text=True, check=False)
        if done.returncode:
            raise EndpointError(f"initdb failed in {server.home}: {done.stderr.strip()}")


class RucketOnPostgres(Rucket):
    """A cluster and its database. The measured processes include the database.

    Args:
        relay_delay_s: If given, the nodes reach the database through `relay`, with this delay.
        settings: Further sections for every node's `rucket.toml`.
        program, prefixes: See `Rucket`.
    """

    def __init__(
        self,
        folder: Path,
        node_count: int,
        postgres: Path,
        *,
        relay_delay_s: float | None = None,
        settings: Settings | None = None,
        program: Path | None = None,
        prefixes: Sequence[Sequence[str]] = (),
    ) -> None:
        self._database = Postgres(folder.parent, postgres)  # Another user cannot enter `folder`.
        self.direct_url = url = self._database.url
        self.password_file, self._running = self._database.password_file, ExitStack()
        self.relay: PostgresRelay | None = None
        if relay_delay_s is not None:
            relay_port = min(set(find_free(LOOPBACK, 2)) - {self._database.port})
            self.relay = PostgresRelay(relay_port, self._database.port, relay_delay_s)
            url = f"postgresql://rucket@{LOOPBACK}:{relay_port}/postgres"
        database = {"url": url, "password_file": str(self.password_file)}
        sections = dict(settings or {})
        sections["database"] = {**sections.get("database", {}), **database}
        super().__init__(
            folder,
            node_count,
            name="PostgreSQL",
            program=program,
            settings=sections,
            prefixes=prefixes,
        )

    def psql_command(self) -> list[str]:
        """Return a command that runs the SQL on its standard input, and prints plain rows."""
        passwords = self._database.server.home / "pgpass"
        passwords.touch(mode=0o600)
        passwords.write_text(f"*:*:*:*:{self.password_file.read_text()}")
        url = f"{self.direct_url}?passfile={passwords}"
        return [
            str(self._database.program.with_name("psql")),
            "-XAtq",
            "-v",
            "ON_ERROR_STOP=1",
            url,
        ]

    def query(self, statement: str) -> list[float]:
        """Return the numbers in the single row of a query's result.

        Raises:
            EndpointError: The database is down, or has rejected the statement.
        """
        command = self.psql_command()
        done = subprocess.run(command, input=statement, capture_output=True, text=True, check=False)
        if done.returncode:
            raise EndpointError(f"cannot query PostgreSQL: {done.stderr.strip()}")
        return [float(each) for each in done.stdout.split("|")]

    def crash_database(self) -> None:
        """Stop PostgreSQL without a checkpoint, if it is running."""
        self._database.crash()

    def start_database(self) -> None:
        """Start PostgreSQL on its existing data, and wait until it accepts connections."""
        self._database.start()

    @override
    def __enter__(self) -> Self:
        with ExitStack() as stack:
            stack.callback(self.__exit__)
            self._running.enter_context(self._database)
            if self.relay is not None:
                self._running.enter_context(self.relay)
            stack.pop_all()
        return super().__enter__()

    @override
    def __exit__(self, *_: object) -> None:
        super().__exit__()
        with interrupts_deferred():
            self._running.close()

    @property
    @override
    def processes(self) -> ProcessTree:
        servers = (self._database.server, *self.servers)
        return ProcessTree(*(each.pid for each in servers if each.process))
