"""Runs a Rucket cluster whose metadata is in its own PostgreSQL server."""

import os
import secrets
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from typing_extensions import override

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
        # PostgreSQL refuses to run as root, and another user cannot enter `folder`.
        (home,), (port, relay_port) = create_homes(folder.parent, 1), find_free(LOOPBACK, 2)
        self._prefix = _AS_NOBODY if os.geteuid() == 0 else ()
        self._program = postgres.resolve()
        arguments = ["-D", "data", "-h", LOOPBACK, "-p", str(port), "-k", "", "-N", "1000"]
        self._database = Server([*self._prefix, self._program, *arguments], home)
        self.direct_url = url = f"postgresql://rucket@{LOOPBACK}:{port}/postgres"
        self.password_file, self._running = home / "password", ExitStack()
        self.relay: PostgresRelay | None = None
        if relay_delay_s is not None:
            self.relay = PostgresRelay(relay_port, port, relay_delay_s)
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
        passwords = self._database.home / "pgpass"
        passwords.touch(mode=0o600)
        passwords.write_text(f"*:*:*:*:{self.password_file.read_text()}")
        url = f"{self.direct_url}?passfile={passwords}"
        return [str(self._program.with_name("psql")), "-XAtq", "-v", "ON_ERROR_STOP=1", url]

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
        if (process := self._database.process) is not None:
            process.send_signal(signal.SIGQUIT)  # SIGKILL would leak shared memory.
            poll(lambda: process.poll() is not None, timeout_s=READY_TIMEOUT_S)
        self._database.kill()

    def start_database(self) -> None:
        """Start PostgreSQL on its existing data, and wait until it accepts connections."""
        server = self._database
        probe = [str(self._program.with_name("pg_isready")), "-q", "-d", self.direct_url]
        server.launch()
        if not poll(lambda: subprocess.call(probe) == 0, timeout_s=READY_TIMEOUT_S):
            raise EndpointError(
                f"PostgreSQL did not start. Its log ends with:\n{server.log_tail()}"
            )

    @override
    def __enter__(self) -> Self:
        with ExitStack() as stack:
            stack.callback(self.__exit__)
            self._create_database()
            self.start_database()
            if self.relay is not None:
                self._running.enter_context(self.relay)
            stack.pop_all()
        return super().__enter__()

    @override
    def __exit__(self, *_: object) -> None:
        super().__exit__()
        with interrupts_deferred():
            self._running.close()
            self.crash_database()
            shutil.rmtree(self._database.home, ignore_errors=True)

    @property
    @override
    def processes(self) -> ProcessTree:
        return ProcessTree(*(each.pid for each in (self._database, *self.servers) if each.process))

    def _create_database(self) -> None:
        server, password = self._database, self._database.home / "password"
        password.touch(mode=0o600)
        password.write_text(secrets.token_hex(16))
        for path in (server.home, password) if self._prefix else ():
            os.chown(path, _NOBODY_ID, _NOBODY_ID)
        options = ["-D", "data", "-U", "rucket", "-A", "scram-sha-256", "--pwfile=password"]
        initdb = [*self._prefix, str(self._program.with_name("initdb")), "--no-locale", *options]
        done = subprocess.run(initdb, cwd=server.home, capture_output=True, text=True, check=False)
        if done.returncode:
            raise EndpointError(f"initdb failed in {server.home}: {done.stderr.strip()}")
