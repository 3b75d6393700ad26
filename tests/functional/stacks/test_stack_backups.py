"""`rucketctl backup` reports success only for a new, complete backup."""

from contextlib import ExitStack
from itertools import count

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import ServerUnreachable, StackError
from rucket_platform.stacks.backups import back_up
from tests.support.clients import client_of
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.rehearsal import rehearse
from tests.support.server import ROOT, RucketProcess

pytestmark = pytest.mark.slow
TARGET = {"target": "s3://backups/eu", "access_key": ROOT.access_key, "secret_key": ROOT.secret_key}


def run_backup(server):
    connection = Connection(server.endpoint, server.region, ROOT.access_key, ROOT.secret_key)
    back_up(AdminClient(connection), "eu")


def test_a_failed_or_paused_backup_is_an_error_whatever_the_previous_result_was(tmp_path):
    with (
        RucketProcess(tmp_path / "vault") as vault,
        RucketProcess(tmp_path / "eu", {"backup": TARGET | {"url": vault.endpoint}}) as eu,
    ):
        client_of(eu).create_bucket(Bucket="photos")
        with pytest.raises(StackError, match=r"region eu has not completed a backup: .*[Bb]ucket"):
            run_backup(eu)

        client_of(vault).create_bucket(Bucket="backups")
        run_backup(eu)
        assert client_of(vault).list_objects_v2(Bucket="backups", Prefix="eu/backups/")["KeyCount"]

        client_of(eu).delete_bucket(Bucket="photos")
        with pytest.raises(StackError, match="this store has no buckets"):
            run_backup(eu)

        run_rucket("admin", "job", "pause", "backup", "-c", str(eu.config_path))
        with pytest.raises(StackError, match="the backup job is paused"):
            run_backup(eu)


def test_a_missed_status_request_does_not_fail_the_backup(tmp_path, monkeypatch):
    jobs, calls = AdminClient.jobs, count()

    def lose_every_second_request(admin):
        if next(calls) % 2:
            raise ServerUnreachable("the request timed out")
        return jobs(admin)

    with RucketProcess(tmp_path / "eu", {"backup": {"target": str(tmp_path / "target")}}) as eu:
        run_backup(eu)
        before = set(tmp_path.glob("target/backups/*"))
        monkeypatch.setattr(AdminClient, "jobs", lose_every_second_request)
        run_backup(eu)

    assert set(tmp_path.glob("target/backups/*")) > before


def test_backups_and_rehearsals_use_a_fallback_url_when_the_first_node_dies(tmp_path):
    vault = Cluster(tmp_path / "vault")
    with ExitStack() as stack:
        vault.start(stack)
        first, *others = vault.servers.values()
        client_of(first).create_bucket(Bucket="backups")
        urls = {"url": first.endpoint, "fallback_urls": [node.endpoint for node in others]}
        settings = {"backup": TARGET | urls}
        eu = stack.enter_context(RucketProcess(tmp_path / "eu", settings))
        client_of(eu).create_bucket(Bucket="photos")
        run_backup(eu)

        first.kill()
        client_of(others[0]).put_object(Bucket="backups", Key="awaits-the-new-leader")
        client_of(eu).put_object(Bucket="photos", Key="latest", Body=bytes(1 << 20))
        run_backup(eu)

        assert rehearse(tmp_path, settings, "--strict")["versions"]["verified_bytes"] == 1 << 20
