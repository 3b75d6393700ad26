"""A machine with parity whose gateways write directly to all disks, and can get stuck on them."""

import itertools
import os
import random
import re
from collections import Counter
from contextlib import suppress
from http.client import HTTPConnection

import psutil
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients import client_of
from tests.support.machine import machine_on
from tests.support.polling import wait_until

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")

MIB = 1024 * 1024
DATA = random.Random(1).randbytes(5 * MIB)
WAIT_S = 90.0


class Machine:
    """Four disks with 2+2 coding. The first node has the first disk and the last disk."""

    def __init__(self, stack, directory, paths=None, **config):
        self.paths = paths or [directory / f"data{number}" for number in range(1, 5)]
        storage = {"assume_separate_disks": True}
        self.server = machine_on(directory, self.paths, storage=storage, **config)
        self.keys, self.connection = [], None
        self._stack, self._numbers = stack, itertools.count()
        self.server.start(ready_timeout_s=WAIT_S)
        stack.callback(self.server.kill)
        client_of(self.server).create_bucket(Bucket="bulk")

    def put(self):
        """Without a fixed connection, each request may reach another node."""
        key = f"key-{next(self._numbers)}"
        if self.connection is None:
            client_of(self.server, 1).put_object(Bucket="bulk", Key=key, Body=DATA)
        else:
            self.begin_put(self.connection, key, DATA, len(DATA))
            if status_of(self.connection) != 200:
                return
        self.keys.append(key)

    def begin_put(self, connection, key, start, size_bytes):
        parameters = {"Bucket": "bulk", "Key": key}
        url = client_of(self.server).generate_presigned_url("put_object", parameters)
        connection.request("PUT", url[url.index("/bulk") :], start, {"Content-Length": size_bytes})

    def connect_to(self, node):
        def connect():
            connection = HTTPConnection(*self.server.address, timeout=WAIT_S)
            self._stack.callback(connection.close)
            key = f"probe-{next(self._numbers)}"
            self.begin_put(connection, key, b"", 0)
            status, pattern = status_of(connection), re.compile(f'"(node-.)/gateway.*/{key}[?]')
            found = wait_until(lambda: pattern.search(self.server.log_path.read_text()))
            return (found[1], status) == (node, 200) and connection

        return wait_until(connect, self.server.log_tail, WAIT_S)

    def begin_direct_put(self, node, number):
        """Returns a connection that lacks `DATA`, once `node` has a file open on another's disk."""

        def has_open_file():
            (gateway,) = (it for it in self.processes_of(node - 1) if "gateway" in it.name())
            with os.scandir(f"/proc/{gateway.pid}/fd") as entries:
                targets = [os.readlink(each) for each in entries]  # noqa: PTH115
            return any(re.match(f"{self.paths[number]}/blobs.*/#", each) for each in targets)

        connection = self.connect_to(f"node-{node}")
        self.begin_put(connection, "late", 3 * DATA, 4 * len(DATA))
        wait_until(has_open_file, self.server.log_tail, WAIT_S, retry_on=OSError)
        return connection

    def put_until(self, condition):
        def attempt():
            self.put()
            return condition()

        wait_until(attempt, self.server.log_tail, WAIT_S, retry_on=(BotoCoreError, ClientError))

    def put_until_counted(self, result, count=1):
        goal = self.results()[result] + count
        self.put_until(lambda: self.results()[result] >= goal)

    def put_objects(self, count):
        goal = len(self.keys) + count
        self.put_until(lambda: len(self.keys) >= goal)

    def results(self):
        counts, pattern = Counter(), r'^rucket_direct_writes_total{.*result="(\w+)".*} (\S+)$'
        for result, count in re.findall(pattern, self.server.metrics(), re.MULTILINE):
            counts[result] += float(count)
        return +counts

    def verify(self):
        s3 = client_of(self.server)
        for key in self.keys:
            assert s3.get_object(Bucket="bulk", Key=key)["Body"].read() == DATA, key

    def processes_of(self, number):
        """Returns the processes of the node that has its metadata on a disk, supervisor first."""
        lock = str(self.paths[number] / "node_data/LOCK")

        def has_lock(process):
            with suppress(psutil.Error):
                return any(each.path == lock for each in process.open_files())
            return False

        supervisors = itertools.islice(filter(has_lock, self.server.processes()), 1)
        return [process for each in supervisors for process in (each, *each.children())]


def status_of(connection):
    with connection.getresponse() as response:
        response.read()
        return response.status


def stuck_threads(process):
    found = []
    for thread in process.threads():
        with suppress(psutil.NoSuchProcess):
            if psutil.Process(thread.id).status() == psutil.STATUS_DISK_SLEEP:
                found.append(thread.id)
    return found


def listening_sockets(thread_id):
    """Returns the port and the inode of each listening socket in the process of a thread."""
    return {
        (each.laddr.port, os.stat(f"/proc/{thread_id}/fd/{each.fd}").st_ino)  # noqa: PTH116
        for each in psutil.Process(thread_id).net_connections("tcp")
        if each.status == psutil.CONN_LISTEN
    }
