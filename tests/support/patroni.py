"""Three PostgreSQL servers on loopback under Patroni and etcd, with a synchronous standby."""

import json
import shutil
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import psycopg

from rucket_platform.faults.processes import kill_group
from tests.support.polling import wait_until
from tests.support.postgres import ACCOUNT, PASSWORD, program
from tests.support.server import free_ports

_FAILOVER_S_MAX = 120


class Patroni:
    """The servers, each identified by its PostgreSQL port."""

    def __init__(self, directory):
        self._directory = directory
        self._etcd_port, self._peer_port, *self.ports = free_ports(5)
        self._processes = {}
        self.password_file = directory / "password"
        self.password_file.write_text(PASSWORD)

    def start(self):
        client, peer = (f"http://127.0.0.1:{port}" for port in (self._etcd_port, self._peer_port))
        self._spawn(
            "etcd",
            *("etcd", "--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
            *("--initial-cluster", f"default={peer}"),
        )
        wait_until(lambda: "ready to serve" in self._logs(), self._logs)
        for port in self.ports:
            path = self._directory / f"{port}.yaml"
            path.write_text(json.dumps(self._settings(port)))
            path.chmod(0o644)
            self._spawn(port, "/usr/bin/patroni", path)
        self.await_primary()

    def _settings(self, port):
        api, address = f"127.0.0.1:{free_ports(1)[0]}", f"127.0.0.1:{port}"
        timing = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}
        return {
            "scope": "rucket",
            "name": f"server{port}",
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"host": f"127.0.0.1:{self._etcd_port}"},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": timing | {"synchronous_mode": True, "synchronous_mode_strict": True},
                "initdb": ["no-sync", "no-locale", {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self._directory / str(port)),
                "bin_dir": str(program("initdb").parent),
                "pgpass": str(self._directory / f"{port}.pgpass"),
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "authentication": {
                    "superuser": {"username": "postgres", "password": PASSWORD},
                    "replication": {"username": "replicator", "password": PASSWORD},
                },
                "pg_hba": ["host all,replication all 127.0.0.1/32 scram-sha-256"],
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
            },
        }

    def _spawn(self, name, *command):
        environment = {"PATH": "/usr/bin:/bin", "HOME": str(self._directory)}
        with (self._directory / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                command, cwd=self._directory, env=environment, stdout=log, stderr=log, **ACCOUNT
            )

    def _logs(self):
        return "\n".join(path.read_text()[-4000:] for path in self._directory.glob("*.log"))

    def await_primary(self):
        """Returns the primary's port, once all other running servers replicate from it."""

        def find():
            running = [port for port in self.ports if port in self._processes]
            options = {"password": PASSWORD, "target_session_attrs": "read-write"}
            with psycopg.connect(url_of(running), connect_timeout=5, **options) as connection:
                states = connection.execute("SELECT sync_state FROM pg_stat_replication").fetchall()
                is_complete = ("sync",) in states and len(states) == len(running) - 1
                return is_complete and connection.info.port

        return wait_until(find, self._logs, _FAILOVER_S_MAX, retry_on=(psycopg.OperationalError,))

    def kill(self, name):
        """Kills Patroni and its PostgreSQL server, as a power failure would."""
        process = self._processes.pop(name)
        kill_group(process.pid)
        process.wait()
        with suppress(FileNotFoundError, psutil.NoSuchProcess):  # Patroni detaches the server.
            kill_group(int((self._directory / str(name) / "postmaster.pid").read_text().split()[0]))

    def close(self):
        for name in list(self._processes):
            self.kill(name)


def url_of(ports):
    """Returns a URL that lists all servers."""
    hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
    return f"postgresql://postgres@{hosts}/postgres?sslmode=disable"


@contextmanager
def running_patroni():
    """Starts the servers, and kills them afterwards."""
    with tempfile.TemporaryDirectory(prefix="patroni-", dir="/tmp") as directory:
        if ACCOUNT:
            shutil.chown(directory, **ACCOUNT)
        patroni = Patroni(Path(directory))
        try:
            patroni.start()
            yield patroni
        finally:
            patroni.close()
