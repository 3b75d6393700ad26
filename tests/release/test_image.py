"""The saved image for this machine's architecture, in a container engine."""

from contextlib import closing

import pytest

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.containers import RucketContainer
from tests.hosts.python_image import architecture
from tests.release.artifacts import VERSION, artifact, verify_endpoint


@pytest.mark.timeout(1200)
def test_the_image_passes_verify():
    name = f"rucket-{architecture()}"
    with (
        artifact(f"images/{name}.tar").open("rb") as archive,
        closing(connect_engine(timeout_s=300)) as engine,
    ):
        (image,) = engine.images.load(archive)
    assert image.labels["org.opencontainers.image.version"] == VERSION

    with RucketContainer(image.id) as container:
        assert container.exec(["rucket", "--version"]).output.decode() == f"rucket {VERSION}\n"
        config = container.get_config()
        verify_endpoint(name, config.endpoint, config.access_key_id, config.secret_access_key)
