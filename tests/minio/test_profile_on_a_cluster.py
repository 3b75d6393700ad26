"""The MinIO profile on a real cluster."""

import io
import tarfile
from contextlib import ExitStack

from tests.support.clients import client_of
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT


def test_all_nodes_apply_the_profile_to_a_new_bucket(tmp_path):
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        server.config["server"]["profile"] = "minio"
        server.config["storage"]["lifecycle"] = {"idle_upload_s": 1, "interval_s": 0.5}
    (tmp_path / "large").write_bytes(content := bytes(range(256)) * 10_000)
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as writer:
        writer.add(tmp_path / "large", "large")
    with ExitStack() as stack:
        cluster.start(stack)
        first, second, third = map(client_of, cluster.servers.values())

        first.create_bucket(Bucket="app")
        second.put_object(Bucket="app", Key="/small", Body=b"small")
        extract = {"snowball-auto-extract": "true"}
        second.put_object(Bucket="app", Key="s.tar", Body=archive.getvalue(), Metadata=extract)
        second.create_multipart_upload(Bucket="app", Key="abandoned")

        listed = third.list_objects_v2(Bucket="app")["Contents"]
        assert [each["Key"] for each in listed] == ["large", "small"]
        assert third.get_object(Bucket="app", Key="/large")["Body"].read() == content
        wait_until(
            lambda: "Uploads" not in third.list_multipart_uploads(Bucket="app"),
            "the upload expires",
        )

        command = ("admin", "bucket", "compatibility", "app", "-e", cluster.servers["one"].endpoint)
        keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
        for options in (["--keep-slashes"], []):
            output = run_rucket(*command, *options, environment=keys).stdout
            assert output == "bucket app keeps leading slashes and expires idle uploads\n"
        third.put_object(Bucket="app", Key="/small")
        assert third.list_objects_v2(Bucket="app")["KeyCount"] == 3
