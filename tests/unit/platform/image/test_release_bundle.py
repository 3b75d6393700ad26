"""The checks and the multi-architecture index of a release."""

import hashlib
import json

import pytest

from rucket_platform.errors import ImageError
from rucket_platform.image.oci_index import add_index
from rucket_platform.image.release_bundle import assemble, check_sbom

NAME = "org.opencontainers.image.ref.name"


def write_layout(layout, architectures):
    """Write an image for each name in `architectures`, built for the architecture it maps to."""

    def blob(content):
        data = json.dumps(content).encode()
        digest = hashlib.sha256(data).hexdigest()
        (layout / "blobs/sha256" / digest).write_bytes(data)
        return {"mediaType": "manifest", "digest": f"sha256:{digest}", "size": len(data)}

    (layout / "blobs/sha256").mkdir(parents=True)
    manifests = [
        blob({"config": blob({"architecture": built, "os": "linux"})})
        | {"annotations": {NAME: name}}
        for name, built in architectures.items()
    ]
    (layout / "index.json").write_text(json.dumps({"manifests": manifests}))


def test_the_index_lists_each_platform_and_is_stored_under_its_digest(tmp_path):
    write_layout(tmp_path, {"amd64": "amd64", "arm64": "arm64"})

    digest = add_index(tmp_path, ["amd64", "arm64"], "release")

    index = (tmp_path / "blobs" / digest.replace(":", "/")).read_bytes()
    assert digest == f"sha256:{hashlib.sha256(index).hexdigest()}"
    assert [one["platform"] for one in json.loads(index)["manifests"]] == [
        {"architecture": "amd64", "os": "linux"},
        {"architecture": "arm64", "os": "linux"},
    ]
    entry = json.loads((tmp_path / "index.json").read_text())["manifests"][-1]
    assert (entry["digest"], entry["annotations"]) == (digest, {NAME: "release"})


def test_an_image_of_the_wrong_architecture_is_refused(tmp_path):
    write_layout(tmp_path, {"arm64": "amd64"})

    with pytest.raises(ImageError, match="for arm64 was built for amd64"):
        add_index(tmp_path, ["arm64"], "release")


def test_an_sbom_without_a_serial_number_stops_the_release(tmp_path):
    file = tmp_path / "release" / "rucket.cdx.json"
    file.parent.mkdir()
    sbom = {"bomFormat": "CycloneDX", "specVersion": "1.6"}
    file.write_text(json.dumps(sbom | {"serialNumber": "urn:uuid:1"}))
    check_sbom(file)
    file.write_text(json.dumps(sbom))

    with pytest.raises(ImageError, match="has no serialNumber"):
        assemble(tmp_path, "ghcr.io/owner/rucket")
