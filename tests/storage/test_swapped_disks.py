"""Running servers change no disk that has taken the place of the disk with their metadata."""

import os
import shutil
import signal
from contextlib import ExitStack, suppress

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients import client_of
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.server import RucketProcess

pytestmark = pytest.mark.slow

_BODY = bytes(1_500_000)


def _contents(directory):
    """Omits the sockets, metrics and SQLite files that every process creates when it starts."""
    files = (each for each in directory.rglob("*") if each.is_file())
    return {
        (str(each), each.stat().st_mtime_ns)
        for each in files
        if "run" not in each.relative_to(directory).parts
        and not each.name.endswith(("-wal", "-shm"))
    }


def _write_to(server, count):
    s3 = client_of(server, 1)
    for number in range(count):
        with suppress(BotoCoreError, ClientError):
            s3.put_object(Bucket="bucket", Key=f"new-{number}", Body=_BODY)


def _fill(server):
    client_of(server).create_bucket(Bucket="bucket")
    client_of(server).put_object(Bucket="bucket", Key="old", Body=_BODY)


def _swap_in(server, other, path):
    """Returns the contents of the other disk. The supervisor stays paused, and checks no disk."""
    processes = server.processes()
    for process in processes:
        process.suspend()
    path.rename(path.with_name("previous"))
    other.rename(path)
    contents = _contents(path)
    for process in processes[1:]:
        process.resume()
    return contents


def test_a_single_server_leaves_the_data_directory_of_another_server_alone(tmp_path):
    with RucketProcess(tmp_path / "other") as other:
        _fill(other)
    with ExitStack() as stack:
        server = RucketProcess(tmp_path / "server").start()
        stack.callback(server.kill)
        _fill(server)

        before = _swap_in(server, other.data_dir, server.data_dir)
        _write_to(server, 3)
        os.kill(server.pid, signal.SIGCONT)
        server.stop()

        assert _contents(server.data_dir) == before
        shutil.rmtree(server.data_dir)
        server.data_dir.with_name("previous").rename(server.data_dir)
        server.start()
        assert client_of(server).get_object(Bucket="bucket", Key="old")["Body"].read() == _BODY


def test_a_node_leaves_the_disk_of_another_machine_alone(tmp_path):
    def machine(name):
        paths = [tmp_path / name / f"data{n}" for n in range(3)]
        return machine_on(tmp_path / name, paths, storage={"assume_separate_disks": True}), paths

    (other, other_paths), (server, paths) = machine("other"), machine("server")
    with other:
        _fill(other)
    with ExitStack() as stack:
        server.start(ready_timeout_s=90)
        stack.callback(server.kill)
        _fill(server)

        before = _swap_in(server, other_paths[1], paths[1])
        _write_to(server, 6)
        os.kill(server.pid, signal.SIGCONT)
        wait_until(lambda: "a disk is not in use" in server.log_path.read_text(), server.log_tail)
        server.stop()

        assert _contents(paths[1]) == before
