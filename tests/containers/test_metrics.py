"""The image keeps its unauthenticated metrics inside the container."""

import pytest
from docker import DockerClient

from rucket_platform.wait import wait_until

_PROBE = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 5)"


@pytest.mark.parametrize(
    ("command", "credentials"),
    [
        (["serve"], ("RUCKET__AUTH__ACCESS_KEY", "RUCKET__AUTH__SECRET_KEY")),
        (["server", "/data"], ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD")),
    ],
)
def test_metrics_listen_only_on_loopback(
    command: list[str], credentials: tuple[str, str], engine: DockerClient, image: str
) -> None:
    environment = dict(zip(credentials, ("admin", "a-secret-of-this-test"), strict=True))
    environment |= {"RUCKET__SERVER__WORKERS": "1", "RUCKET__METRICS__PORT": "9005"}
    container = engine.containers.run(image, command, environment=environment, detach=True)

    def listens(host: str, port: int) -> bool:
        return container.exec_run(["python3", "-c", _PROBE, host, str(port)]).exit_code == 0

    try:
        wait_until(lambda: listens("127.0.0.1", 9005), timeout_s=120, description="the metrics")
        # Only a socket with a wildcard address accepts connections to this address.
        assert listens("127.0.0.2", 9000)
        assert not listens("127.0.0.2", 9005)
    finally:
        container.remove(force=True, v=True)
