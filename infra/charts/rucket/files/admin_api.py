"""A client for the admin API served by the pods in this Helm release."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
import urllib.parse
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from signing import Credentials, signed_headers

if TYPE_CHECKING:
    from collections.abc import Sequence

    from workload import Pod

SECRETS = Path("/secrets")
PORT = 9000
CONNECT_TIMEOUT_S = 3
TIMEOUT_S = 20
SAFETY_CHECK_TIMEOUT_S = 6 * 60 * 60
OK_TO_STOP = "ok-to-stop"
SAFE_TO_DESTROY = "safe-to-destroy"


class AdminError(Exception):
    """A request to the admin API failed."""


class AccessError(AdminError):
    """The pod refused the credentials, or its certificate is not trusted."""


class UnsupportedError(AdminError):
    """The pod runs a Rucket release that does not support the requested route."""


class Verdict(NamedTuple):
    """The result of a safety check, with the reason if the action is unsafe."""

    is_safe: bool
    reason: str = ""


class AdminApi:
    """Sends requests as the root user.

    Args:
        domain: the DNS domain of the pods, as it appears in their certificate.
        credentials: the root key, if it is not mounted under `SECRETS`.
    """

    def __init__(self, domain: str, credentials: Credentials | None = None) -> None:
        self._domain = domain
        self._credentials = [credentials] if credentials else []

    def request(
        self, pod: Pod, method: str, target: str, body: object = None, timeout_s: float = TIMEOUT_S
    ) -> Any:
        """Sends a request to one pod, and returns the JSON response.

        Raises:
            AdminError: the request failed.
        """
        content = b"" if body is None else json.dumps(body).encode()
        status, response = 403, b"the Secret has no access_key and secret_key"
        is_denied = True
        for credentials in self._known_credentials():
            try:
                status, response = self._send(
                    pod, (method, target, content), credentials, timeout_s
                )
            except ssl.SSLCertVerificationError as error:
                raise AccessError(f"The certificate of {pod.name} is untrusted: {error}") from error
            except (OSError, http.client.HTTPException) as error:
                raise AdminError(f"Pod {pod.name} did not respond: {error}") from error
            # A pod with an outdated root key accepts no root key until the pod restarts.
            is_denied = status == 403 or (status == 503 and b"auth.secret_key" in response)
            if not is_denied:
                break
        if status < 300:
            return json.loads(response)
        detail = response.decode(errors="replace")[:500]
        kind = AccessError if is_denied else UnsupportedError if status == 404 else AdminError
        if "NoSuchNode" in detail:
            kind = AdminError
        raise kind(f"Pod {pod.name} refused {method} {target} with HTTP {status}: {detail}")

    def request_any(
        self, pods: Sequence[Pod], method: str, target: str, timeout_s: float = TIMEOUT_S
    ) -> Any:
        """Returns the response of the first serving pod that accepts the request.

        Raises:
            AdminError: no pod accepted the request. If the pods failed in different ways, a
                transient error is raised in preference to `AccessError` or `UnsupportedError`.
        """
        errors = []
        for pod in [pod for pod in pods if pod.is_serving]:
            try:
                return self.request(pod, method, target, timeout_s=timeout_s)
            except AdminError as error:
                errors.append(error)
        transient = [error for error in errors if type(error) is AdminError]
        raise (transient or errors or [AdminError("No pod is ready.")])[0]

    def nodes(self, pods: Sequence[Pod]) -> dict[str, dict[str, Any]]:
        """Returns the nodes of the cluster by name, as `rucket cluster list-nodes` shows them."""
        found = self.request_any(pods, "GET", "/_cluster/nodes")["nodes"]
        return {node["name"]: node for node in found}

    def check(
        self, pods: Sequence[Pod], check: str, names: Sequence[str], *, may_estimate: bool = True
    ) -> Verdict:
        """Runs the `ok-to-stop` or `safe-to-destroy` check, which can take hours.

        If the check cannot be run, the action is reported as unsafe, with two exceptions. If no pod
        supports the check and `may_estimate` is true, the action is safe when all other nodes are
        reachable and have all their blobs. If no pod grants access, for example during a CA
        rotation, a restart is safe when all other pods are serving.
        """
        target = f"/_cluster/{check}?nodes={urllib.parse.quote(','.join(names), safe='')}"
        try:
            try:
                # A rolling update begins with the highest ordinal, so that pod is the newest.
                found = self.request_any(pods[::-1], "GET", target, SAFETY_CHECK_TIMEOUT_S)
            except UnsupportedError:
                if not may_estimate:
                    raise
                # A restart destroys nothing, so it does not wait for the scan of new writes.
                defaults = {"is_counting": False} if check == OK_TO_STOP else {}
                nodes = self.nodes(pods)
                return _estimate_verdict(
                    [n for n in nodes if not is_in_sync(defaults | nodes[n])], names
                )
        except AccessError as error:
            if check != OK_TO_STOP:
                return Verdict(is_safe=False, reason=str(error))
            return _estimate_verdict([pod.name for pod in pods if not pod.is_serving], names)
        except AdminError as error:
            return Verdict(is_safe=False, reason=str(error))
        return Verdict(found["is_safe"], " ".join(found["reasons"]))

    def _known_credentials(self) -> list[Credentials]:
        """Returns the current and the previous root credentials.

        Both are needed, because a pod keeps using its old root key until it restarts.
        """
        with suppress(FileNotFoundError):
            files = (SECRETS / "credentials" / key for key in Credentials._fields)
            current = Credentials(*(file.read_text().rstrip("\r\n") for file in files))
            if current not in self._credentials[:1]:
                self._credentials = [current, *self._credentials[:1]]
        return self._credentials

    def _send(
        self, pod: Pod, request: tuple[str, str, bytes], credentials: Credentials, timeout_s: float
    ) -> tuple[int, bytes]:
        method, target, content = request
        host = f"{pod.name}.{self._domain}"
        url = f"{pod.scheme}://{host}:{PORT}{target}"
        headers = signed_headers(method, url, content, credentials, "us-east-1")
        with closing(http.client.HTTPConnection(host, PORT)) as connection:
            # DNS may still resolve to an earlier pod with the same name.
            connection.sock = socket.create_connection((pod.address, PORT), CONNECT_TIMEOUT_S)
            _detect_dead_peer(connection.sock)
            if pod.scheme == "https":
                ca_file = SECRETS / "tls" / "ca.crt"
                tls_context = ssl.create_default_context(
                    cafile=ca_file if ca_file.exists() else None
                )
                # The default flags of Python 3.13 and later reject many private CAs.
                tls_context.verify_flags = (
                    ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
                )
                connection.sock = tls_context.wrap_socket(connection.sock, server_hostname=host)
            connection.sock.settimeout(timeout_s)
            connection.request(method, target, content or None, headers)
            response = connection.getresponse()
            return response.status, response.read()


def is_in_sync(node: dict[str, Any]) -> bool:
    """Whether a node is reachable and is known to have all of its replicas and fragments."""
    if node["role"] == "unreachable" or node["work"] is None:
        return False
    missing_count, _, _, unseen_count = node["work"][:4]
    # Older releases do not report `is_counting`. They count an incomplete scan as an unseen record.
    return not missing_count and not node.get("is_counting", unseen_count)


def _estimate_verdict(lagging: Sequence[str], excluded: Sequence[str]) -> Verdict:
    blocking = ", ".join(name for name in lagging if name not in excluded)
    return Verdict(not blocking, blocking and f"These nodes are down or lack data: {blocking}.")


def _detect_dead_peer(connection: socket.socket) -> None:
    """Enables TCP keepalives, so that a long check fails within a minute if the pod is lost."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5)
