"""Writes the missing archives with each release's own code. Existing archives never change.

    python -m tests.upgrade.write_archives

Add a new release to `RELEASES` first. Every deployment is killed, so that its log must be replayed.
"""

import tempfile
from contextlib import ExitStack
from pathlib import Path

from botocore.exceptions import ClientError

from tests.functional.previous_release import run_release, unpack_release
from tests.support.polling import wait_until
from tests.support.server import ALICE, start_together
from tests.upgrade import sample
from tests.upgrade.deployments import ARCHIVES, FIRST_RELEASES, Deployment, is_since, releases_with

_WAIT_S = 120


def _write(mode, release, scratch, stack):
    unpack_release(scratch, release)
    deployment = Deployment(mode, scratch / "deployment", stack)
    first, *others = servers = deployment.servers
    for server in servers:
        run_release(server, scratch)
        if not is_since(release, "363736f"):
            del server.config["storage"]["encryption"]["customer_keys_without_tls"]
    start_together(servers, stack, _WAIT_S)
    has_iam, has_groups = is_since(release, "363736f"), is_since(release, "483398b")
    if has_groups:  # A new cluster of these releases refuses IAM requests for a moment.
        iam = sample.client(first, ALICE, "iam")
        wait_until(lambda: iam.create_group(GroupName="first"), "IAM", retry_on=(ClientError,))
    keys = sample.fill(first, has_iam=has_iam, has_groups=has_groups)
    manifest = {"keys": keys, "seen": sample.observe(first, keys)}
    if has_iam:
        assert manifest["seen"]["member reads team/file"] is True
        assert all(manifest["seen"][f"{it} reads for-{it}"] is True for it in ("bob", "carol"))
    if mode != "cluster" or is_since(release, "503679c"):
        sample.run_command(first, "backup", deployment.directory / "backup")
        manifest["backed up"] = manifest["seen"]
    if mode == "regions":
        _diverge(first, *others, manifest)
    else:
        # The nodes of a cluster stop at different log positions.
        for number, server in enumerate([*others[1:], first]):
            sample.client(first).put_object(Bucket="plain", Key=f"late {number}", Body=b"late")
            manifest["seen"] = sample.observe(first, keys)
            server.kill()
    for server in servers:
        server.kill()
    deployment.pack(ARCHIVES / f"{release}-{mode}.tar.xz", manifest)


def _diverge(first, second, manifest):
    """Leaves unsent changes in both regions, of which two are in conflict."""
    keys, s3, other_s3 = manifest["keys"], sample.client(first), sample.client(second)
    s3.create_bucket(Bucket="apart")
    s3.put_object(Bucket="apart", Key="deleted", Body=b"deleted")

    def has_everything():
        other_s3.head_object(Bucket="apart", Key="deleted")
        return sample.observe(second, keys)["member reads team/file"] is True

    wait_until(has_everything, "replication", _WAIT_S, retry_on=(ClientError,))
    wait_until(lambda: _objects(first, keys) == _objects(second, keys), "all objects", _WAIT_S)
    manifest["alone"] = []
    second.kill()
    s3.delete_object(Bucket="apart", Key="deleted")
    iam = sample.client(first, ALICE, "iam")
    iam.delete_access_key(UserName="member", AccessKeyId=keys["member"][0])
    for server in (first, second):
        if server is second:
            second.start(ready_timeout_s=_WAIT_S)
        for key in ("both", server.region):
            body = server.region.encode() * 2000
            sample.client(server).put_object(Bucket="apart", Key=key, Body=body)
        manifest["alone"].append(sample.observe(server, keys))
        server.kill()


def _objects(server, keys):
    return [value for name, value in sample.observe(server, keys).items() if name.endswith("keys")]


def main():
    for mode in FIRST_RELEASES:
        for release in releases_with(mode):
            if not (ARCHIVES / f"{release}-{mode}.tar.xz").exists():
                print(f"writing the {mode} of {release}", flush=True)
                with tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
                    _write(mode, release, Path(scratch), stack)


if __name__ == "__main__":
    main()
