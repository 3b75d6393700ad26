"""The deployments in the archives. Their settings are valid in every release that has the mode."""

import json
import subprocess
import tarfile
from pathlib import Path

from tests.support.postgres import PASSWORD, Postgres, program
from tests.support.server import RucketProcess, free_port_pair, free_ports

ARCHIVES = Path(__file__).parent / "archives"
RELEASES = (
    *("6bf55c4", "363736f", "503679c", "483398b", "1e9dd9d"),
    *("5abf365", "3a9c29a", "b32f4d4", "8492525"),
)
FIRST_RELEASES = {
    "server": "6bf55c4",
    "cluster": "363736f",
    "regions": "363736f",
    "database": "1e9dd9d",
    "machine": "3a9c29a",
}
"""The first release that had each mode."""
REGIONS = ("us-east-1", "eu-central-1")

_NODES = ("one", "two", "three")
_SECRET = "the-secret-of-the-archived-deployments"


def is_since(release, first):
    return RELEASES.index(release) >= RELEASES.index(first)


def releases_with(mode):
    return [each for each in RELEASES if is_since(each, FIRST_RELEASES[mode])]


class Deployment:
    """The servers of one mode, which are not started yet."""

    def __init__(self, mode, directory, stack):
        self.directory = directory
        self._postgres = stack.enter_context(Postgres()) if mode == "database" else None
        self.servers = getattr(self, f"_{mode}")()

    def _new_server(self, name, **config):
        server = RucketProcess(self.directory / name, config)
        del server.config["server"]["aws_bucket_defaults"]
        del server.config["server"]["header_timeout_s"]
        server.config["server"]["workers"] = 1
        server.config["storage"] |= {
            "encryption": {"master_key": "7c" * 32, "customer_keys_without_tls": True},
            "wal": {"segment_size_bytes": 1 << 20},
            "packed": {"segment_size_bytes": 1 << 20},
        }
        return server

    def _server(self):
        return [self._new_server("server")]

    def _machine(self):
        disks = [self.directory / "machine" / f"disk{number}" for number in range(1, 5)]
        for disk in disks:
            disk.mkdir(parents=True, exist_ok=True)
        machine, storage = {"disks": list(map(str, disks))}, {"assume_separate_disks": True}
        return [self._new_server("machine", machine=machine, storage=storage)]

    def _cluster(self, **config):
        peers = [f"{name}=127.0.0.1:{free_port_pair()}" for name in _NODES]
        cluster = {"peers": peers, "secret": _SECRET}
        return [self._new_server(it, cluster=cluster | {"node_id": it}, **config) for it in _NODES]

    def _database(self):
        self._user = self._postgres.new_user()
        return self._cluster(database=self._postgres.settings(self._user))

    def _regions(self):
        ports = zip(REGIONS, free_ports(len(REGIONS)), strict=True)
        geo = {"regions": [f"{name}=127.0.0.1:{port}" for name, port in ports], "secret": _SECRET}
        return [self._new_server(name, geo=geo, server={"region": name}) for name in REGIONS]

    def _run_client(self, name, *arguments):
        command = [program(name), "--file", self.directory / "database.sql", *arguments]
        environment = {"PGPASSWORD": PASSWORD}
        subprocess.run([*command, self._postgres.url()], env=environment, check=True)

    def pack(self, path, manifest):
        """Archives the data of the stopped servers, with their backup and the manifest."""
        (self.directory / "manifest.json").write_text(json.dumps(manifest, indent=1))
        if self._postgres is not None:
            self._run_client("pg_dump", "--clean", "--if-exists", "--schema", self._user)
        with tarfile.open(path, "w:xz", preset=9) as archive:
            archive.add(self.directory, ".", filter=_without_local_files)

    def unpack(self, path):
        """Puts the data of an archive in place, and returns its manifest."""
        with tarfile.open(path) as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(self.directory)
        if self._postgres is not None:
            self._run_client("psql", "--quiet", "--set", "ON_ERROR_STOP=1")
        return json.loads((self.directory / "manifest.json").read_text())


def _without_local_files(member):
    path = Path(member.name)
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return None if path.name in ("run", "rucket.toml", "server.log") else member
