"""The commands for rate limits, account quotas and compression, on a real server."""

import json
from contextlib import ExitStack
from functools import partial

import pytest

from tests.contract.modes import BUCKET, MODES
from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess


def _admin(server, line, status=0):
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    result = run_rucket("admin", *line.split(), "-e", server.endpoint, environment=keys)
    assert result.returncode == status, result.stdout + result.stderr
    return " ".join((result.stdout + result.stderr).split())


@pytest.mark.slow
def test_the_settings_survive_a_crash_a_rebuilt_index_and_a_restore(tmp_path):
    reports = (
        "rate-limit list -f json",
        "account-quota list -f json",
        "compression show bucket -f json",
    )
    server = RucketProcess(tmp_path / "first", {"server": {"workers": 1}})
    with server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=bytes(1024))
        for line, output in (
            ("rate-limit set --bucket bucket --read-bytes 2MiB/s", "no limit 2097152 no limit"),
            ("rate-limit set --bucket bucket --read-requests 50", "50 no limit 2097152"),
            ("rate-limit set --account root --write-requests 70", "account root no limit 70"),
            ("rate-limit set --user root --write-bytes 1GB", "1000000000"),
            ("rate-limit show --user root", "user root"),
            ("rate-limit reached", "LAST REACHED"),
            ("account-quota set root --size 2KiB", "root 1024 of 2048 (50%) 1 (no limit)"),
            ("account-quota show root", "1024 of 2048"),
            ("compression show bucket", "compression none (default)"),
            ("compression set bucket zstd --encrypted", "zstd SSE-S3 objects compressed"),
        ):
            assert output in _admin(server, line)
        for line, status, output in (
            ("rate-limit set --bucket bucket --read-requests 10m", 2, "a whole number"),
            ("rate-limit set --bucket bucket", 2, "specify --read-requests"),
            ("rate-limit show --bucket bucket --user root", 2, "one of --bucket"),
            ("rate-limit show --user root/nobody", 1, "no IAM user named nobody"),
        ):
            assert output in _admin(server, line, status)
        before = [_admin(server, line) for line in reports]
        server.kill()

    restored = RucketProcess(tmp_path / "second", {"server": {"workers": 1}})
    data, backup = str(server.data_dir), str(tmp_path / "backup")
    for command in (
        ("rebuild-index", "-d", data),
        ("verify", "-d", data),
        ("backup", backup, "-d", data),
        ("restore", backup, "-d", str(restored.data_dir)),
    ):
        result = run_rucket(*command)
        assert result.returncode == 0, result.stdout + result.stderr
    with restored:
        assert [_admin(restored, line) for line in reports] == before
        for option in ("--bucket bucket", "--account root", "--user root"):
            _admin(restored, f"rate-limit clear {option}")
        _admin(restored, "account-quota clear root")
        _admin(restored, "compression clear bucket")
        rates, quotas, compression = (json.loads(_admin(restored, line)) for line in reports)
        assert (rates["rate_limits"], quotas["quotas"], compression["algorithm"]) == ([], [], None)


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["database", "regions"])
def test_every_server_shows_the_settings(mode, tmp_path):
    def shows(server, line, field, value):
        return deployment.query("admin", *line.split(), server=server).get(field) == value

    with ExitStack() as stack:
        deployment = MODES[mode](tmp_path, stack)
        deployment.start()
        deployment.retry(lambda: deployment.client().create_bucket(Bucket=BUCKET))
        deployment.retry(lambda: deployment.client("iam").create_user(UserName="carol"))
        for command, subject, options, field, value in (
            ("rate-limit", "--user root/carol", "--read-requests 7", "read_requests_per_s", 7),
            ("rate-limit", f"--bucket {BUCKET}", "--write-bytes 1KiB", "write_bytes_per_s", 1024),
            ("account-quota", "root", "--objects 9", "max_objects", 9),
            ("compression", BUCKET, "zstd", "algorithm", "zstd"),
        ):
            deployment.require("admin", *f"{command} set {subject} {options}".split())
            shown = partial(shows, deployment.servers[-1], f"{command} show {subject}")
            wait_until(partial(shown, field, value), f"the last server shows {field}", 60, 1)
        assert len(deployment.query("admin", "rate-limit", "list")["rate_limits"]) == 2
        assert len(deployment.query("admin", "account-quota", "list")["quotas"]) == 1
