"""Serves a directory with nginx, to measure this machine's maximum HTTP throughput.

The relevant settings are Debian's defaults: sendfile, a worker per core and an access log.
"""

import os
import shutil
from pathlib import Path

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.servers.deployment import LOOPBACK, Deployment, Server, create_homes
from rucket_platform.substrates.ports import find_free

CONFIG = """\
daemon off;
pid {directory}/nginx.pid;
worker_processes auto;
error_log {directory}/error.log;
{user}
events {{ worker_connections 768; }}
http {{
    sendfile on;
    tcp_nopush on;
    keepalive_requests 1000000;
    default_type application/octet-stream;
    access_log {directory}/access.log;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    server {{
        listen {host}:{port};
        root {root};
        autoindex on;
    }}
}}
"""


def nginx(folder: Path, root: Path) -> Deployment:
    """Return a server for the files under `root`.

    Raises:
        EndpointError: nginx is not installed.
    """
    program = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
    if program is None:
        raise EndpointError("nginx is needed for --limits (on Debian: apt-get install nginx-light)")
    (home,), (port,) = create_homes(folder, 1), find_free(LOOPBACK, 1)
    user = "user root;" if os.geteuid() == 0 else ""
    config = CONFIG.format(directory=home, host=LOOPBACK, port=port, root=root.resolve(), user=user)
    (home / "nginx.conf").write_text(config)
    server = Server([program, "-c", home / "nginx.conf", "-e", "stderr"], home)
    return Deployment(Endpoint("nginx", LOOPBACK, port, "", ""), [server])
