"""A new deployment must not displace the backups of the lost deployment that it replaces."""

import shutil

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.server import RucketProcess

_SAME_KEY = {"auth": {"sealing_key": "ab" * 32}}


def _back_up(server, target):
    return run_rucket("backup", str(target), "--keep", "1", "-c", str(server.config_path))


def test_a_replacement_with_the_same_key_continues_the_backups_only_after_a_restore(tmp_path):
    target = tmp_path / "target"
    with RucketProcess(tmp_path / "lost", _SAME_KEY) as lost:
        client_of(lost).create_bucket(Bucket="declared")
        assert _back_up(lost, target).returncode == 0
    files = sorted(target.rglob("*"))

    with RucketProcess(tmp_path / "new", _SAME_KEY) as new:
        s3 = client_of(new)
        s3.create_bucket(Bucket="declared")
        for number in range(20):  # The new log becomes longer than the lost log.
            s3.put_object(Bucket="declared", Key=str(number))
        assert "has none of the buckets" in _back_up(new, target).stderr
    assert sorted(target.rglob("*")) == files

    with RucketProcess(tmp_path / "restored", _SAME_KEY) as restored:
        assert run_rucket("restore", str(target), "-c", str(restored.config_path)).returncode == 0
        assert "removed backup" in _back_up(restored, target).stdout


def test_a_store_may_start_without_buckets_and_replace_all_of_them(tmp_path):
    target = tmp_path / "target"
    with RucketProcess(tmp_path / "server") as server:
        s3 = client_of(server)
        assert [_back_up(server, target).returncode for _ in range(2)] == [0, 0]
        s3.create_bucket(Bucket="first")
        assert _back_up(server, target).returncode == 0
        s3.delete_bucket(Bucket="first")
        assert "has no buckets" in _back_up(server, target).stderr
        s3.create_bucket(Bucket="second")
        assert _back_up(server, target).returncode == 0


def test_damaged_backups_are_repaired_but_not_displaced_by_an_empty_store(tmp_path):
    target = tmp_path / "target"
    with RucketProcess(tmp_path / "server") as server:
        client_of(server).create_bucket(Bucket="data")
        for _ in range(2):
            assert _back_up(server, target).returncode == 0
            shutil.rmtree(target / "rows")
        client_of(server).delete_bucket(Bucket="data")

        assert "has no buckets" in _back_up(server, target).stderr
