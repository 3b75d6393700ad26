"""Files that the server may not access are reported with advice, and never as damage."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from rucket.datadir.ownership import ROOT_MARKER
from tests.support.clients import boto_client
from tests.support.forked_rucket import run_rucket
from tests.support.permissions import forbidden, run_unprivileged, unprivileged_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

_BODY = os.urandom(1_200_000)
_USER = 10001


def _server(tmp_path: Path, command: list[str] | None = None) -> RucketProcess:
    storage = {"devices": [{"path": str(tmp_path / "device")}]}
    return RucketProcess(tmp_path, {"server": {"workers": 1}, "storage": storage}, command=command)


def _client(server: RucketProcess):
    return boto_client(server, "s3", ROOT, config=Config(retries={"total_max_attempts": 1}))


def _store_blob(server: RucketProcess) -> Path:
    _client(server).create_bucket(Bucket="files")
    _client(server).put_object(Bucket="files", Key="large", Body=_BODY)
    (blob,) = server.directory.glob("device/files/*/*")
    return blob


def test_a_forbidden_file_on_a_device_stops_the_start_and_offline_commands(tmp_path: Path) -> None:
    with _server(tmp_path) as server:
        blob = _store_blob(server)

    for path, command in ((blob, "serve"), (blob, "verify"), (tmp_path / "device", "serve")):
        with forbidden(path):
            code, output = run_unprivileged(command, "-c", server.config_path)

        assert code
        assert f"{path}. Use `chown -R`" in output
        assert "Traceback" not in output


def test_a_file_that_becomes_forbidden_is_not_damaged(tmp_path: Path) -> None:
    with _server(tmp_path, unprivileged_rucket()) as server:
        blob, client = _store_blob(server), _client(server)
        settings = "-c", str(server.config_path)

        def admin(*words: str) -> str:
            return run_rucket("admin", *words, *settings).stdout

        def is_scrub_stopped() -> bool:
            admin("job", "start", "scrub")
            return "chown -R" in admin("job", "list", "-f", "json")

        with forbidden(*blob.parent.parent.iterdir()):
            with pytest.raises(ClientError, match="InternalError"):
                client.get_object(Bucket="files", Key="large")
            with pytest.raises((ClientError, BotoCoreError)):
                client.put_object(Bucket="files", Key="other", Body=_BODY)
        with forbidden(blob):
            wait_until(is_scrub_stopped, "the scrubber reports the forbidden file")
            code, output = run_unprivileged(
                "backup", tmp_path / "backup", "--skip-damaged", *settings
            )

        assert code
        assert "chown -R" in output
        assert not (tmp_path / "backup/manifest.json").exists()
        assert "blob_unreadable" not in server.log_path.read_text()
        assert not list(server.data_dir.glob("run/devices/[0-9]*"))
        assert client.get_object(Bucket="files", Key="large")["Body"].read() == _BODY
        client.put_object(Bucket="files", Key="other", Body=_BODY)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_is_warned_and_marks_the_devices_of_another_user(tmp_path: Path) -> None:
    warning, marker = f"which belongs to user {_USER}", tmp_path / "device" / ROOT_MARKER
    with _server(tmp_path) as server:
        _store_blob(server)
    assert "running as root" not in server.log_path.read_text()
    lock = server.data_dir / "state/garbage.lock"
    lock.unlink(missing_ok=True)
    for path in tmp_path.rglob("*"):
        os.chown(path, _USER, _USER)

    assert run_rucket("backup", str(tmp_path / "b"), "-d", str(server.data_dir)).returncode == 0
    assert lock.stat().st_uid == _USER
    assert warning in run_rucket("verify", "-c", str(server.config_path)).stderr
    with server:
        assert warning in server.log_path.read_text()
        assert marker.stat().st_uid == 0

    os.chown(server.data_dir / "LOCK", 0, 0)
    with server:
        assert not marker.exists()
