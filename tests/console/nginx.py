"""A real nginx in front of the console."""

import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.paths import NGINX
from tests.support.polling import wait_until

PROXY = "127.0.8.1"
"""The address from which nginx connects to the console."""

_PAGE = Path(__file__).parents[2] / "docs" / "guides" / "console.md"
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def location_of_manual(upstream: str) -> str:
    """Returns the manual's location block, which serves the console below /console."""
    block = re.search(r"```nginx\n(.*?)```", _PAGE.read_text(), re.DOTALL)[1]
    assert "http://10.0.0.11:9080" in block
    return block.replace("http://10.0.0.11:9080", upstream)


@contextmanager
def running_nginx(
    directory: Path, port: int, locations: str, listen_options: str = ""
) -> Iterator[None]:
    if not NGINX.exists():
        pytest.skip("nginx is not installed")
    paths = "".join(f"{name}_temp_path {directory}/{name};" for name in _TEMPORARY)
    file = directory / "nginx.conf"
    file.write_text(
        f"daemon off; master_process off; pid {directory}/nginx.pid; events {{}}\n"
        f"http {{ access_log off; {paths} proxy_bind {PROXY};\n"
        f"server {{ listen 127.0.0.1:{port} {listen_options};\n{locations} }} }}"
    )

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([NGINX, "-e", "stderr", "-c", file]) as process:
        try:
            wait_until(lambda: process.poll() is not None or listens(), "nginx listens")
            yield
        finally:
            process.kill()
