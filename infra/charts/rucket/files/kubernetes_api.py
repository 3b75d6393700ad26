"""A minimal client for the Kubernetes API, authenticated as the pod's service account."""

from __future__ import annotations

import http.client
import json
import ssl
import urllib.error
import urllib.request
from functools import cached_property
from pathlib import Path
from typing import Any

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TIMEOUT_S = 15


class KubernetesError(Exception):
    """The Kubernetes API refused a request or did not respond."""


class KubernetesApi:
    """Sends requests for one namespace."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace

    def request(self, method: str, resource: str, body: dict[str, Any] | None = None) -> Any:
        """Returns the JSON response, or None if the resource does not exist.

        Args:
            resource: an absolute path, or a path in the namespace such as `pods/store-0`.

        Raises:
            KubernetesError: the request failed.
        """
        group = "/apis/apps/v1" if resource.startswith("statefulsets") else "/api/v1"
        path = resource if resource[0] == "/" else f"{group}/namespaces/{self.namespace}/{resource}"
        media_type = "strategic-merge-patch+json" if method == "PATCH" else "json"
        request = urllib.request.Request(
            f"https://kubernetes.default.svc{path}",
            None if body is None else json.dumps(body).encode(),
            {
                "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
                "Content-Type": f"application/{media_type}",
            },
            method=method,
        )
        try:
            with urllib.request.urlopen(
                request, timeout=TIMEOUT_S, context=self._tls_context
            ) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return None
            detail = error.read().decode(errors="replace")
            message = json.loads(detail).get("message") if detail.startswith("{") else detail
            raise KubernetesError(f"Kubernetes refused {method} {path}: {message}") from None
        except (OSError, http.client.HTTPException) as error:
            raise KubernetesError(
                f"Kubernetes API request {method} {path} failed: {error}"
            ) from error

    @cached_property
    def _tls_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
        # The default flags of Python 3.13 and later reject many private CAs.
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
        return context
