"""The modes in which Rucket runs, behind the few operations that an operator has in all of them."""

import json
import os
import random
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.functional.previous_release import VERSION_BEFORE, run_release, unpack_release
from tests.support.clients import boto_client
from tests.support.cluster import QUICK_REBALANCING, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.regions import Regions
from tests.support.removable_disks import Disk, can_mount
from tests.support.server import Credentials, RucketProcess, start_together

BUCKET = "photos"
SIZES = INLINE, SMALL, LARGE = 1000, 100_000, 1_500_000
TEXT_SIZES = SMALL_TEXT, LARGE_TEXT = 200_000, 3_000_000
"""Objects of these sizes compress to a half, so that the larger one is still erasure-coded."""
MASTER_KEY = "5a" * 32
WAIT_S = 120.0
FAILURES = (BotoCoreError, ClientError)

_TIMERS = QUICK_REBALANCING | {"rucket.daemon.telemetry.monitor.INTERVAL_S": 0.5}
_COMPRESSION = {"enabled": True, "compress_encrypted": True}
_ONCE = Config(retries={"total_max_attempts": 1}, read_timeout=30)


def body_of(key, size_bytes):
    if size_bytes in TEXT_SIZES:
        return random.Random(key).randbytes(size_bytes // 2).hex().encode()
    return random.Random(key).randbytes(size_bytes)


class Deployment:
    """Servers, their disks, and the objects that they have acknowledged.

    Attributes:
        entry: The server that clients and commands use.
        disks: The disks, of which the first hold metadata.
        is_redundant: Whether clients are served while a disk is missing.
    """

    kind = title = ""
    is_redundant = True

    def __init__(self, directory, stack, size_mib=512):
        self.directory, self.stack, self.size_mib = directory, stack, size_mib
        self.sizes, self.disks, self.user = {}, [], None
        self.servers = self._create_servers()
        self.entry = self.servers[0]
        for server in self.servers:
            self._configure(server)

    def _create_servers(self):
        raise NotImplementedError

    def _configure(self, server):
        server.timers |= _TIMERS
        server.config["server"]["workers"] = 1
        server.config["logging"]["log_requests"] = False
        server.config["storage"]["encryption"] = {"master_key": MASTER_KEY}
        server.config["storage"]["compression"] = _COMPRESSION
        server.config["storage"]["assume_separate_disks"] = not can_mount()

    def _with_two_disks(self, servers):
        firsts, seconds = (
            [Disk(each.directory / name, self.stack, self.size_mib) for each in servers]
            for name in ("disk1", "disk2")
        )
        for server, first, second in zip(servers, firsts, seconds, strict=True):
            devices = [{"path": str(first.path / "data/blobs")}, {"path": str(second.path)}]
            server.config["storage"] |= {"data_dir": str(first.path / "data"), "devices": devices}
        self.disks = firsts + seconds
        return list(servers)

    # --- life cycle ---------------------------------------------------------------------------

    def start(self):
        start_together(self.servers, self.stack, WAIT_S)

    def populate(self):
        """Starts the servers, and stores objects of each kind and a user."""
        self.start()
        self._store_examples()
        self.await_healthy()
        return self

    def _store_examples(self):
        self.retry(lambda: self.client().create_bucket(Bucket=BUCKET))
        self.write()
        self.write(3, ServerSideEncryption="AES256")
        if self.entry.command:
            wait_until(self._has_raised_version, self.entry.log_tail, WAIT_S)
        for name, size_bytes, options in (
            ("small", SMALL_TEXT, {}),
            ("large", LARGE_TEXT, {}),
            ("encrypted", LARGE_TEXT, {"ServerSideEncryption": "AES256"}),
        ):
            self.retry(partial(self._put_once, f"text-{name}", size_bytes, options))
        self.await_compressed()
        iam = self.client("iam")
        iam.create_user(UserName="carol")
        key = iam.create_access_key(UserName="carol")["AccessKey"]
        self.user = Credentials("carol", key["AccessKeyId"], key["SecretAccessKey"])

    def _has_raised_version(self):
        """A new cluster of release 0.7.0 compresses only a second after its first election."""
        result = self.run("cluster", "status", "--format", "json")
        version = json.loads(result.stdout or "{}").get("cluster_version", 0)
        return version >= VERSION_BEFORE or "standalone server" in result.stderr

    def restart(self):
        """Restarts the servers one at a time, with their current settings."""
        for server in self.servers:
            server.stop()
            server.start(ready_timeout_s=WAIT_S)

    def destroy(self):
        for server in self.servers:
            server.kill()
        for disk in self.disks:
            disk.pull()

    def successor(self):
        """Returns an empty deployment that has only the settings that the operator wrote."""
        return type(self)(self.directory.with_name("second"), self.stack)

    def restore_successor(self, target):
        """Returns a successor into which the backup has been restored, as the manual describes."""
        new = self.successor()
        new.start()
        new.require("restore", target)
        return new

    def use_previous_release(self):
        """Selects the previous release for the next start."""
        (source := self.directory / "released").mkdir()
        unpack_release(source)
        for server in self.servers:
            run_release(server, source)
            server.timers = {}

    def use_current_code(self):
        """Selects the current code for the next start."""
        for server in self.servers:
            run_release(server, None)
            server.timers = dict(_TIMERS)

    # --- what clients see ---------------------------------------------------------------------

    def client(self, service="s3", credentials=None):
        auth = self.entry.config["auth"]
        root = Credentials("root", auth["access_key"], auth["secret_key"])
        return boto_client(self.entry, service, credentials or root, config=_ONCE)

    def retry(self, action, timeout_s=WAIT_S):
        wait_until(lambda: action() or True, self.entry.log_tail, timeout_s, retry_on=FAILURES)

    def put(self, client, key, size_bytes, **options):
        client.put_object(Bucket=BUCKET, Key=key, Body=body_of(key, size_bytes), **options)
        self.sizes[key] = size_bytes

    def write(self, count=9, **options):
        for number in range(len(self.sizes), len(self.sizes) + count):
            size_bytes = SIZES[number % len(SIZES)]
            self.retry(partial(self._put_once, f"key-{number}", size_bytes, options))

    def _put_once(self, key, size_bytes, options):
        self.put(self.client(), key, size_bytes, **options)

    def unreadable(self):
        client, keys = self.client(), set(self.sizes)
        for key, size_bytes in self.sizes.items():
            with suppress(*FAILURES):
                body = client.get_object(Bucket=BUCKET, Key=key)["Body"].read()
                assert body == body_of(key, size_bytes), f"{key} has the wrong content"
                keys.remove(key)
        return keys

    def verify(self):
        """Asserts that all objects are readable, and that the user's key works."""
        wait_until(lambda: not self.unreadable(), lambda: str(self.unreadable()), WAIT_S)
        if self.user:
            self.retry(lambda: self.client("sts", self.user).get_caller_identity())

    def probe(self, route):
        with suppress(OSError), closing(HTTPConnection(*self.entry.address, timeout=30)) as link:
            link.request("GET", f"/minio/health/{route}")
            return link.getresponse().status
        return 0

    # --- what the operator sees ---------------------------------------------------------------

    def run(self, *words, server=None):
        return run_rucket(*map(str, words), "-c", str((server or self.entry).config_path))

    def require(self, *words, server=None):
        """Returns the output of a command, which a cluster may refuse during an election."""
        results = []

        def succeeds():
            results.append(self.run(*words, server=server))
            return results[-1].returncode == 0

        wait_until(succeeds, lambda: f"{words}: {results[-1].stdout}{results[-1].stderr}")
        return results[-1].stdout

    def query(self, *words, server=None):
        return json.loads(self.run(*words, "--format", "json", server=server).stdout or "{}")

    def status(self):
        return self.query("admin", "status")

    def await_compressed(self):
        self.await_status(lambda status: status["compression_saved_bytes"] > LARGE_TEXT // 3)

    def await_status(self, is_expected):
        return wait_until(
            lambda: (found := self.status()) and is_expected(found) and found,
            lambda: self.run("admin", "status").stdout + self.entry.log_tail(12),
            WAIT_S,
            1,
        )

    def await_healthy(self):
        """Waits for a healthy status, after which the probes and the clients must agree with it."""
        status = self.await_status(self._is_protected)
        wait_until(lambda: self.probe("cluster") == self.probe("ready") == 200, "the probes pass")
        return status

    def _is_protected(self, status):
        count = (status.get("tolerance") or {}).get("disks") or 0
        return status["state"] == "healthy" and count >= self.tolerated_count

    @property
    def tolerated_count(self):
        return int(self.is_redundant)

    def await_trouble(self):
        return self.await_status(lambda status: status["state"] != "healthy")

    # --- failures -----------------------------------------------------------------------------

    @property
    def victim(self):
        """The position of the disk that a test pulls first."""
        return len(self.servers)

    def accept_replacement(self, disk):
        """Does what the manual asks for after an empty disk has been mounted."""

    def kill_leader(self):
        leader = wait_until(lambda: self.query("cluster", "status").get("leader"))
        (dead,) = (each for each in self.servers if each.config["cluster"]["node_id"] == leader)
        self.entry = next(each for each in self.servers if each is not dead)
        return dead.kill

    def lose_majority(self):
        for server in self.servers[1:]:
            server.kill()
        for position in range(1, len(self.servers)):
            self.disks[position] = self.disks[position].replaced()

    def recover(self):
        self.entry.stop()
        done = run_rucket("cluster", "recover", "-d", str(self.entry.data_dir), "--yes")
        assert done.returncode == 0, done.stderr
        self.start()


class Single(Deployment):
    kind, title, is_redundant = "single", "Single server", False

    def _create_servers(self):
        return self._with_two_disks([RucketProcess(self.directory)])

    def accept_replacement(self, disk):
        output = self.require("admin", "device", "replace", disk.path, "--yes")
        lost = {line.rpartition("/")[2] for line in output.splitlines() if line.startswith("LOST")}
        assert lost == self.unreadable()
        for key in lost:
            self.put(self.client(), key, self.sizes[key])


class Machine(Deployment):
    kind, title = "machine", "Machine with parity"

    def __init__(self, directory, stack, size_mib=512, *, count=4, is_converted=False):
        self._count, self._is_converted = count, is_converted
        super().__init__(directory, stack, size_mib)

    def _create_servers(self):
        paths = [self.directory / f"data{number}" for number in range(1, self._count + 1)]
        self.disks = [Disk(path, self.stack, self.size_mib) for path in paths]
        return [machine_on(self.directory, paths)]

    def populate(self):
        if not self._is_converted:
            return super().populate()
        self.start_single_server()
        self._store_examples()
        self.convert()
        self.await_healthy()
        return self

    def start_single_server(self):
        """Starts a server that has a device on each disk, and no parity."""
        config, (first, *others) = self.entry.config, (each.path for each in self.disks)
        devices = [{"path": str(path)} for path in (first / "blobs", *others)]
        config["storage"] |= {"data_dir": str(first), "devices": devices}
        config.pop("machine", None)
        config.pop("cluster", None)
        self.start()

    def convert(self):
        config = self.entry.config
        self.entry.stop()
        del config["storage"]["devices"]
        config["machine"] = {"disks": [str(each.path) for each in self.disks], "convert": True}
        self.entry.start(ready_timeout_s=WAIT_S)

    def successor(self):
        return Machine(self.directory.with_name("second"), self.stack, count=self._count)

    def list_directories(self, *paths):
        """Adds directories to the settings, which the next start or command reads."""
        self.entry.config["machine"]["disks"] += map(str, paths)
        self.entry.write_config()

    def states(self, status=None):
        """Returns the state of each directory, by its name."""
        disks = (status or self.status())["disks"]
        return {each["path"].rpartition("/")[2]: each["state"] for each in disks}

    @property
    def tolerated_count(self):
        return 1 if self._count < 6 else 2

    def _is_protected(self, status):
        states = {each["state"] for each in status.get("disks", ())}
        return super()._is_protected(status) and states <= {"ok", "retired", "unused"}

    def kill_leader(self):
        leader = wait_until(lambda: self.query("cluster", "status").get("leader"))
        return self.disks[int(leader.removeprefix("node-")) - 1].pull

    def lose_majority(self):
        members = self.query("cluster", "status")["members"]
        voters = [each for each in members if each["role"] in ("leader", "follower")]
        numbers = sorted(int(each["name"].removeprefix("node-")) - 1 for each in voters)
        for number in numbers[: self.tolerated_count + 1]:
            self.disks[number].pull()

    def recover(self):
        self.entry.stop()
        self.disks = [each if each.is_plugged else each.replaced() for each in self.disks]
        preview = self.run("machine", "recover")
        assert (preview.returncode, "nothing was changed" in preview.stdout) == (1, True), preview
        self.preview = preview.stdout
        self.require("machine", "recover", "--yes")
        self.start()


class Replicas(Deployment):
    kind, title = "replicas", "Cluster with replicas"
    _layout = {"fragments_per": "node"}  # noqa: RUF012

    def __init__(self, directory, stack, size_mib=512, *, secret=None):
        self._secret = secret or os.urandom(16).hex()
        super().__init__(directory, stack, size_mib)

    def _create_cluster(self):
        return Cluster(self.directory)

    def _create_servers(self):
        servers = self._create_cluster().servers.values()
        for server in servers:
            server.config["cluster"] |= {**self._layout, "secret": self._secret}
            del server.config["cluster"]["local_reads"]
        return self._with_two_disks(servers)

    def successor(self):
        return type(self)(self.directory.with_name("second"), self.stack, secret=self._secret)


class Slots(Replicas):
    kind, title = "slots", "Cluster with slots"
    _layout = {"fragments_per": "disk"}  # noqa: RUF012


class Database(Replicas):
    kind, title = "database", "PostgreSQL"

    def _create_cluster(self):
        postgres = self.stack.enter_context(Postgres())
        settings = postgres.settings(postgres.new_user())
        settings["url"] = settings["url"].partition("?")[0]  # The test's certificate expires soon.
        return DatabaseCluster(self.directory, settings)

    def recover(self):
        start_together(self.servers[1:], self.stack, WAIT_S)


class TwoRegions(Deployment):
    kind, title, is_redundant = "regions", "Two regions", False

    def _create_servers(self):
        return self._with_two_disks(Regions(self.directory).servers.values())

    def await_healthy(self):
        for server in reversed(self.servers):
            self.entry = server
            self.verify()
            status = super().await_healthy()
        return status

    def successor(self):
        single = Single(self.directory.with_name("second"), self.stack)
        single.entry.config["server"]["region"] = self.entry.region
        return single

    def restore_successor(self, target):
        new = super().restore_successor(target)
        assert new.probe("ready") == 503, "a restored region must wait for the operator"
        new.require("geo", "serve", "--yes")
        return new

    def accept_replacement(self, disk):
        self.require("admin", "device", "replace", disk.path, "--yes")

    def kill_leader(self):
        dead, self.entry = self.servers
        return dead.kill


MODES = {
    "single": partial(Single),
    **{
        f"machine-{count}{suffix}": partial(Machine, count=count, is_converted=bool(suffix))
        for count in (3, 4, 6, 7)
        for suffix in ("", "-converted")
    },
    "replicas": partial(Replicas),
    "slots": partial(Slots),
    "database": partial(Database),
    "regions": partial(TwoRegions),
}
