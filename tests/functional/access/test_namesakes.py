"""A real server whose settings give the name of a removed user to someone else."""

from __future__ import annotations

from tests.support.clients import boto_client, code_of
from tests.support.polling import wait_until
from tests.support.server import Credentials, RucketProcess

_FIRST = Credentials("dana", "dana-key", "secret-of-the-first")
_SECOND = Credentials("dana", "dana-key", "secret-of-the-second")


def _users(user, **more):
    return [{"name": "dana", "access_key": user.access_key, "secret_key": user.secret_key, **more}]


def test_a_configured_user_inherits_no_bucket_from_a_removed_namesake(tmp_path):
    server = RucketProcess(tmp_path, {"auth": {"users": _users(_FIRST)}})

    def reconfigure(users):
        server.stop()
        server.config["auth"] = {**server.config["auth"], "users": users}

    with server:
        boto_client(server, "s3", _FIRST).create_bucket(Bucket="payroll")
        reconfigure([])
        server.start()

        reconfigure(_users(_SECOND))
        server.spawn()
        wait_until(lambda: "earlier user named dana" in server.log_tail(), "the user is reported")
        server.wait_live()
        assert not server.is_ready()

        reconfigure(_users(_SECOND, canonical_id="f" * 64))
        server.start()
        namesake = boto_client(server, "s3", _SECOND)
        assert namesake.list_buckets()["Buckets"] == []
        assert code_of(namesake.list_objects_v2, Bucket="payroll") == "AccessDenied"
