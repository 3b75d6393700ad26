"""The packaged chart on a local Kubernetes, with the image that it pins by digest."""

import base64
import io
import json
import os
import shutil
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.local import PLACE
from tests.kubernetes.regions import VOLUME_BYTES
from tests.kubernetes.release import Release
from tests.release.artifacts import VERSION, artifact, verify_endpoint

_NODE_PORT = 30443


def save_as_pulled(reference, archive):
    """Write the published image to an archive, under the name that a pull would give it."""
    layout = artifact("oci")
    tagged, digest = reference.split("@")
    manifests = json.loads((layout / "index.json").read_text())["manifests"]
    (image,) = (entry for entry in manifests if entry["digest"] == digest)
    image["annotations"] = {"io.containerd.image.name": f"{tagged.rpartition(':')[0]}@{digest}"}
    index = json.dumps({"schemaVersion": 2, "manifests": [image]}).encode()
    with tarfile.open(archive, "w") as file:
        for name in ("oci-layout", "blobs"):
            file.add(layout / name, name)
        entry = tarfile.TarInfo("index.json")
        entry.size = len(index)
        file.addfile(entry, io.BytesIO(index))


@pytest.fixture
def release():
    """The default namespace of a cluster whose only image of Rucket is the published one."""
    if PLACE not in os.environ:
        pytest.fail("This test needs a local Kubernetes. Run `make release-rehearsal`.")
    directory, reference = Path(os.environ[PLACE]), artifact("release/image.txt").read_text()
    # This replaces the test image that the nodes load at their first start.
    save_as_pulled(reference.strip(), directory / "rucket.image")
    with closing(Cluster(directory)) as cluster:
        try:
            cluster.start()
        except Exception:
            print(cluster.last_words())
            raise
        cluster.add_storage_class(
            "local", volumes_per_node=1, size_bytes=VOLUME_BYTES, is_default=True
        )
        installation = Release("default", reference, [], name="rucket", release="rucket")
        yield installation
        print(installation.last_words())


@pytest.mark.timeout(1800)
def test_the_chart_starts_a_cluster_that_passes_verify(release, tmp_path, monkeypatch):
    chart = shutil.copy(artifact(f"release/rucket-{VERSION}.tgz"), tmp_path)

    size = f"--set=persistence.size={VOLUME_BYTES >> 30}Gi"
    node = f"tls.names={{{_node_address()}}},service.type=NodePort,service.nodePort={_NODE_PORT}"
    release.helm("install", "rucket", str(chart), size, f"--set={node}", "--wait", "--timeout=8m")

    release.helm("test", "rucket")
    assert len(release.nodes()) == 3
    version = release.kubectl("exec", "rucket-0", "-c", "rucket", "--", "rucket", "--version")
    assert version == f"rucket {VERSION}\n"
    secret = release.get("secret/rucket")["data"]
    keys = (base64.b64decode(secret[name]).decode() for name in ("access_key", "secret_key"))
    (tmp_path / "ca.crt").write_bytes(release.ca_certificate())
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.crt"))
    verify_endpoint("chart", f"https://{_node_address()}:{_NODE_PORT}", *keys)


def _node_address():
    address = "{.items[0].status.addresses[?(@.type=='InternalIP')].address}"
    return run("kubectl", "get", "nodes", f"-o=jsonpath={address}")
