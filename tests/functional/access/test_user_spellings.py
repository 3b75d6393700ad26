"""Every command accepts an IAM user with the name or the ID of its account."""

from __future__ import annotations

from tests.support.clients import boto_client, client_of
from tests.support.forked_rucket import run_rucket
from tests.support.server import ROOT, RucketProcess


def test_commands_accept_the_name_or_the_id_of_an_iam_users_account(tmp_path):
    with RucketProcess(tmp_path, {"server": {"workers": 1}}) as server:
        client_of(server).create_bucket(Bucket="uploads")
        arn = boto_client(server, "iam", ROOT).create_user(UserName="Shop")["User"]["Arn"]

        def admin(command, user):
            return run_rucket("admin", *command.split(), user, "-c", str(server.config_path))

        for command in (
            "policy simulate s3:ListBucket uploads -f json --user",
            "rate-limit show --user",
            "service-key list --user",
            "session revoke --user",
            "user disable",
            "user enable",
        ):
            for user in ("root/shop", f"{arn.split(':')[4]}/Shop"):
                result = admin(command, user)
                assert result.stdout, (command, user, result.stderr)
                assert not result.stderr, (command, user)
            assert "NoSuchUser" in admin(command, "nobody/shop").stderr

        assert (
            "ACCOUNT/NAME" in admin("policy simulate s3:ListBucket uploads --user", "shop").stderr
        )
