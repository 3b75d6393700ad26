"""A name with wildcard DNS on loopback, and a real nginx that accepts only its virtual hosts."""

import _socket
import os
import socket
import subprocess
from contextlib import contextmanager

import pytest

from tests.support.paths import NGINX
from tests.support.polling import wait_until
from tests.support.server import free_ports

DOMAIN = "s3.example.test"

_RESOLVER = """
import _socket

def getaddrinfo(host, *arguments, original=_socket.getaddrinfo, **options):
    name = host.decode() if isinstance(host, bytes) else str(host)
    hosts = {addresses!r} if ("." + name).endswith(".{domain}") else [host]
    return [found for one in hosts for found in original(one, *arguments, **options)]
"""
_REFUSAL = "<Error><Code>PathStyleForbidden</Code></Error>"
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def resolve_domain(monkeypatch, directory, addresses=("127.0.0.1",)):
    """Resolve `DOMAIN` and all names below it, in this process and in its Python children."""
    source, names = _RESOLVER.format(addresses=list(addresses), domain=DOMAIN), {}
    exec(source, names)
    monkeypatch.setattr(_socket, "getaddrinfo", names["getaddrinfo"])
    folder = directory / "resolver"
    folder.mkdir()
    (folder / "sitecustomize.py").write_text(f"{source}\n_socket.getaddrinfo = getaddrinfo\n")
    monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@contextmanager
def virtual_hosts_only(
    directory, upstream, *, rate=0, certificates=None, addresses=("127.0.0.1",), root=""
):
    """Yield the endpoint. `access.log` gets the address and the status of each request.

    Args:
        rate: The requests per second above which nginx returns 429.
        certificates: A directory with `cert.pem` and `key.pem`, which enables TLS.
        root: The directive for `/` on the domain itself. By default, nginx forwards the request.
    """
    if not NGINX.exists():
        pytest.skip("nginx is not installed")
    (port,), forward = free_ports(1), f"proxy_pass {upstream};"
    listen = "".join(f"listen {one}:{port} {'ssl' * bool(certificates)};" for one in addresses)
    settings = [f"{name}_temp_path {directory}/{name};" for name in _TEMPORARY]
    if certificates:
        settings += [f"ssl_certificate {certificates}/cert.pem;"]
        settings += [f"ssl_certificate_key {certificates}/key.pem;"]
    if rate:
        settings += [f"limit_req_zone $server_port zone=all:1m rate={rate}r/s;"]
        settings += [f"limit_req zone=all burst={rate // 2} nodelay; limit_req_status 429;"]
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {directory}/nginx.pid; events {{}}
        http {{
            {" ".join(settings)}
            log_format short '$server_addr $status'; access_log {directory}/access.log short;
            client_max_body_size 0; ignore_invalid_headers off; merge_slashes off;
            large_client_header_buffers 4 64k; proxy_buffer_size 64k; proxy_buffers 4 64k;
            proxy_http_version 1.1; proxy_buffering off; proxy_request_buffering off;
            proxy_set_header Host $http_host;
            server {{
                {listen} server_name {DOMAIN};
                location = / {{ {root or forward} }}
                location / {{ return 403 '{_REFUSAL}'; }}
            }}
            server {{ {listen} server_name *.{DOMAIN}; location / {{ {forward} }} }}
        }}""")

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((addresses[-1], port)) == 0

    log = directory / "error.log"
    with subprocess.Popen([NGINX, "-e", log, "-c", directory / "nginx.conf"]) as process:
        try:
            wait_until(lambda: process.poll() is not None or listens(), "nginx listens")
            assert process.poll() is None, log.read_text()
            yield f"{'https' if certificates else 'http'}://{DOMAIN}:{port}"
        finally:
            process.kill()


def logged_requests(directory):
    """Return the address and the status of each request that nginx has completed."""
    return [tuple(line.split()) for line in (directory / "access.log").read_text().splitlines()]
