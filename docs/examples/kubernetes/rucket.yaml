# A cluster of three nodes without Helm, in the namespace `default`. It needs three Kubernetes nodes.
# Choose the image and the size below, and run:
#
#   kubectl create secret generic rucket --from-literal=access_key=admin \
#     --from-literal=secret_key=$(openssl rand -hex 20) --from-literal=cluster_secret=$(openssl rand -hex 32)
#   kubectl apply -f rucket.yaml
#
# A job generates the TLS certificate. Clients use https://rucket.default.svc, with `ca.crt` from the Secret
# rucket-generated-tls. `make chart-files` renders this file from the Helm chart: docs/guides/deploy-kubernetes.md
---
# Source: rucket/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "rucket"
      app.kubernetes.io/instance: "rucket"
  policyTypes: [Ingress]
  ingress:
    - ports: # clients, which authenticate themselves
        - {port: s3}
    - ports: [{port: metadata}, {port: objects}, {port: metrics}] # a starting pod reads the membership from the metrics
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "rucket"
              app.kubernetes.io/instance: "rucket"

---
# Source: rucket/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "rucket"
      app.kubernetes.io/instance: "rucket"
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
      - {key: rucket/state, operator: In, values: [in-sync]} # Every other pod counts as unavailable.
---
# Source: rucket/templates/poddisruptionbudget.yaml
# Pods whose data the guard has not verified cannot be evicted. This budget normally selects no pod.
# Kubernetes counts the StatefulSet's unselected pods as unavailable. Pod 0 has a separate budget, so neither
# budget can select all pods or allow an eviction. AKS and Gatekeeper would reject a limit of zero.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rucket-unverified
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "rucket"
      app.kubernetes.io/instance: "rucket"
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
      - {key: rucket/state, operator: DoesNotExist}
      - {key: statefulset.kubernetes.io/pod-name, operator: NotIn, values: ["rucket-0"]}
---
# Source: rucket/templates/poddisruptionbudget.yaml
# Pods whose data the guard has not verified cannot be evicted. This budget normally selects no pod.
# Kubernetes counts the StatefulSet's unselected pods as unavailable. Pod 0 has a separate budget, so neither
# budget can select all pods or allow an eviction. AKS and Gatekeeper would reject a limit of zero.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rucket-unverified-0
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "rucket"
      app.kubernetes.io/instance: "rucket"
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
      - {key: rucket/state, operator: DoesNotExist}
      - {key: statefulset.kubernetes.io/pod-name, operator: In, values: ["rucket-0"]}

---
# Source: rucket/templates/guard.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rucket-guard
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
automountServiceAccountToken: false
---
# Source: rucket/templates/secret-job.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rucket-create-secret
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
automountServiceAccountToken: false
---
# Source: rucket/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
automountServiceAccountToken: false
---
# Source: rucket/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
data:
  rucket.toml: |
    [cluster]
    expect_nodes = 3
    discover = "dns:rucket-headless.default.svc.cluster.local:9002"
    
    [logging]
    format = "json"
    
    [metrics]
    bind = "127.0.0.1"
    port = 9001
    
    [server]
    bind = "0.0.0.0:9000"
    region = "us-east-1"
    tls_cert = "/tls/tls.crt"
    tls_key = "/tls/tls.key"
    
    [storage]
    data_dir = "/data"
    finish_upgrades = "manual"  
  signing.py: |
    """Signs requests with AWS Signature Version 4.
    
    The chart's scripts use only the standard library, because they must work with every version of the
    Rucket image.
    """
    
    from __future__ import annotations
    
    import hashlib
    import hmac
    import time
    import urllib.parse
    from typing import NamedTuple
    
    
    class Credentials(NamedTuple):
        """An access key and its secret key."""
    
        access_key: str
        secret_key: str
    
    
    def signed_headers(
        method: str, url: str, body: bytes, credentials: Credentials, region: str
    ) -> dict[str, str]:
        """Returns the headers of a signed request. The query of `url` must be sorted and encoded."""
        parts = urllib.parse.urlsplit(url)
        timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        checksum = hashlib.sha256(body).hexdigest()
        scope = f"{timestamp[:8]}/{region}/s3/aws4_request"
        headers = {
            "host": parts.netloc.removesuffix(":80" if parts.scheme == "http" else ":443"),
            "x-amz-content-sha256": checksum,
            "x-amz-date": timestamp,
        }
        names = ";".join(headers)
        header_lines = [f"{name}:{value}" for name, value in headers.items()]
        canonical = "\n".join([method, parts.path, parts.query, *header_lines, "", names, checksum])
        key = b"AWS4" + credentials.secret_key.encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        digest = hashlib.sha256(canonical.encode()).hexdigest()
        text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
        signature = hmac.digest(key, text.encode(), "sha256").hex()
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={credentials.access_key}/{scope}, "
            f"SignedHeaders={names}, Signature={signature}"
        )
        return headers
  admin_api.py: |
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
  kubernetes_api.py: |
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
  workload.py: |
    """A snapshot of the release's StatefulSet and its pods."""
    
    from __future__ import annotations
    
    import urllib.parse
    from dataclasses import dataclass
    from typing import TYPE_CHECKING, Any
    
    if TYPE_CHECKING:
        from kubernetes_api import KubernetesApi
    
    GATE = "rucket/rollout-may-continue"
    """The readiness gate. Kubernetes restarts the next pod only after this condition is true."""
    STATE_LABEL = "rucket/state"
    """The label that assigns a pod to a PodDisruptionBudget. Only the guard sets this label."""
    
    
    @dataclass(frozen=True)
    class Pod:
        """A pod of the StatefulSet. The pod and its Rucket node share a name.
    
        Attributes:
            is_serving: whether the server is ready, regardless of the readiness gate.
            is_held: whether the readiness gate is still closed.
            state: the value of `STATE_LABEL`, or an empty string.
        """
    
        name: str
        ordinal: int
        address: str = ""
        scheme: str = "http"
        uid: str = ""
        revision: str = ""
        machine: str = ""
        volumes: frozenset[str] = frozenset()
        restart_count: int = 0
        is_terminating: bool = False
        is_serving: bool = False
        is_held: bool = False
        state: str = ""
    
        @property
        def is_ready(self) -> bool:
            """Whether Services route to the pod."""
            return self.is_serving and not self.is_held
    
    
    @dataclass(frozen=True)
    class Workload:
        """The StatefulSet and its pods, in the order of their ordinals.
    
        Attributes:
            update_revision: the revision that all pods should run. Empty until Kubernetes has
                processed the latest change.
            claim_sizes: the size of each volume claim template, by name.
            existing_claim: the existing claim that is used as the data volume, if any.
            was_restarted: whether `kubectl rollout restart` has annotated the pod template.
        """
    
        name: str
        uid: str
        replicas: int
        is_cluster: bool
        update_revision: str
        pod_checksum: str
        claim_sizes: dict[str, str]
        existing_claim: str
        was_restarted: bool
        pods: tuple[Pod, ...]
    
        def pod(self, name: str) -> Pod | None:
            """Returns the pod with this name, if it exists."""
            return next((pod for pod in self.pods if pod.name == name), None)
    
        def restarts_after(self, pod: Pod) -> Pod | None:
            """Returns the next pod in a rolling update, which restarts as soon as `pod` is ready."""
            lower = [other for other in self.pods if other.ordinal < pod.ordinal]
            return next((other for other in reversed(lower) if other.revision != pod.revision), None)
    
    
    def ordinal_of(set_name: str, name: str) -> int | None:
        """Returns the ordinal in a pod or node name, or None if it is not from this StatefulSet."""
        prefix, _, number = name.rpartition("-")
        return int(number) if prefix == set_name and number.isdecimal() else None
    
    
    def read_workload(api: KubernetesApi, name: str) -> Workload | None:
        """Reads the StatefulSet and its pods. Returns None if the StatefulSet does not exist."""
        found = api.request("GET", f"statefulsets/{name}")
        if found is None:
            return None
        metadata, spec, status = found["metadata"], found["spec"], found.get("status", {})
        selector = ",".join(f"{key}={value}" for key, value in spec["selector"]["matchLabels"].items())
        items = api.request("GET", f"pods?labelSelector={urllib.parse.quote(selector)}")["items"]
        pods = [
            _parse_pod(item, ordinal)
            for item in items
            if (ordinal := ordinal_of(name, item["metadata"]["name"])) is not None
        ]
        template = spec["template"]["spec"]
        annotations = spec["template"].get("metadata", {}).get("annotations", {})
        data: Any = next((each for each in template["volumes"] if each["name"] == "data"), {})
        is_current = status.get("observedGeneration") == metadata["generation"]
        return Workload(
            name=name,
            uid=metadata["uid"],
            replicas=spec["replicas"],
            is_cluster=any(port["name"] == "metadata" for port in _server(template)["ports"]),
            update_revision=status.get("updateRevision", "") if is_current else "",
            pod_checksum=metadata.get("annotations", {}).get("checksum/pod", ""),
            claim_sizes={
                claim["metadata"]["name"]: claim["spec"]["resources"]["requests"]["storage"]
                for claim in spec.get("volumeClaimTemplates", ())
            },
            existing_claim=data.get("persistentVolumeClaim", {}).get("claimName", ""),
            was_restarted="kubectl.kubernetes.io/restartedAt" in annotations,
            pods=tuple(sorted(pods, key=lambda pod: pod.ordinal)),
        )
    
    
    def open_gate(api: KubernetesApi, pod: Pod) -> None:
        """Opens the pod's readiness gate, so that the pod can become ready.
    
        The patch includes the pod's UID, so it cannot affect a newer pod with the same name.
        """
        status = {"conditions": [{"type": GATE, "status": "True"}]}
        patch = {"metadata": {"uid": pod.uid}, "status": status}
        api.request("PATCH", f"pods/{pod.name}/status", patch)
    
    
    def clear_state(api: KubernetesApi, name: str) -> None:
        """Removes `STATE_LABEL` from a pod.
    
        The request uses the status subresource, so it needs no permission to change the pod's spec.
        """
        api.request("PATCH", f"pods/{name}/status", {"metadata": {"labels": {STATE_LABEL: None}}})
    
    
    def delete_pod(api: KubernetesApi, pod: Pod) -> None:
        """Deletes the pod. A newer pod with the same name is never deleted."""
        api.request("DELETE", f"pods/{pod.name}", {"preconditions": {"uid": pod.uid}})
    
    
    def _server(pod_spec: dict[str, Any]) -> Any:
        return next(each for each in pod_spec["containers"] if each["name"] == "rucket")
    
    
    def _parse_pod(item: dict[str, Any], ordinal: int) -> Pod:
        metadata, spec, status = item["metadata"], item["spec"], item.get("status", {})
        true_conditions = {
            each["type"] for each in status.get("conditions", ()) if each["status"] == "True"
        }
        is_held = {"conditionType": GATE} in spec.get(
            "readinessGates", ()
        ) and GATE not in true_conditions
        is_terminating = "deletionTimestamp" in metadata
        return Pod(
            name=metadata["name"],
            ordinal=ordinal,
            uid=metadata["uid"],
            revision=metadata["labels"].get("controller-revision-hash", ""),
            address=status.get("podIP", ""),
            scheme=_server(spec)["readinessProbe"]["httpGet"].get("scheme", "HTTP").lower(),
            machine=spec.get("nodeName", ""),
            volumes=frozenset(volume["name"] for volume in spec["volumes"]),
            restart_count=sum(each["restartCount"] for each in status.get("containerStatuses", ())),
            is_terminating=is_terminating,
            # When a machine fails, Kubernetes resets only the Ready condition of its pods.
            is_serving=("ContainersReady" if is_held else "Ready") in true_conditions
            and not is_terminating,
            is_held=is_held,
            state=metadata["labels"].get(STATE_LABEL, ""),
        )
  reporting.py: |
    """Writes to the container's log, and records Kubernetes events on the StatefulSet."""
    
    from __future__ import annotations
    
    import sys
    import time
    from typing import TYPE_CHECKING
    
    from kubernetes_api import KubernetesError
    
    if TYPE_CHECKING:
        from kubernetes_api import KubernetesApi
        from workload import Workload
    
    REPEAT_S = 30 * 60
    """The interval at which an ongoing warning is recorded again.
    
    Warnings must be repeated because Kubernetes deletes events after an hour.
    """
    
    
    def log(text: str) -> None:
        """Writes one line to the log."""
        print(text, file=sys.stderr, flush=True)
    
    
    class Warnings:
        """Reports new and changed warnings."""
    
        def __init__(self, api: KubernetesApi) -> None:
            self._api = api
            self._reported: dict[str, tuple[str, float]] = {}
    
        def report(self, workload: Workload, reason: str, message: str) -> None:
            """Sets the current warning for `reason`. An empty message clears the warning."""
            previous, reported_at = self._reported.get(reason, ("", 0.0))
            if message == previous and time.monotonic() - reported_at < REPEAT_S:
                return
            self._reported[reason] = (message, time.monotonic())
            if not message:
                if previous:
                    log(f"{reason}: resolved.")
                return
            log(f"{reason}: {message}")
            timestamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            event = {
                "metadata": {"generateName": f"{workload.name}-guard-"},
                "involvedObject": {
                    "apiVersion": "apps/v1",
                    "kind": "StatefulSet",
                    "namespace": self._api.namespace,
                    "name": workload.name,
                    "uid": workload.uid,
                },
                "type": "Warning",
                "reason": reason,
                "message": message,
                "source": {"component": "rucket-guard"},
                "firstTimestamp": timestamp,
                "lastTimestamp": timestamp,
            }
            try:
                self._api.request("POST", "events", event)
            except KubernetesError as error:
                log(str(error))
  prepare_pod.py: |
    """The init container of every pod.
    
    The script writes the pod's settings. In a cluster, it also adds a new pod's node to the
    cluster, marks the pod's data as unverified, and opens the pod's readiness gate unless a rolling
    update is in progress.
    
    During an upgrade, a pod created by the previous chart version may restart and run this script. The
    script must therefore work without the environment variables NAMESPACE, ZONES and GUARDED.
    """
    
    from __future__ import annotations
    
    import http.client
    import os
    import re
    import sys
    import time
    import tomllib
    from contextlib import closing, suppress
    from pathlib import Path
    
    from admin_api import CONNECT_TIMEOUT_S, AccessError, AdminApi, AdminError
    from kubernetes_api import ACCOUNT, KubernetesApi, KubernetesError
    from reporting import log
    from signing import Credentials
    from workload import Pod, clear_state, open_gate, read_workload
    
    BOOTSTRAP_NODE_COUNT = 3
    POLL_S = 2
    ATTEMPT_COUNT = 4
    WAIT_WITHOUT_METRICS_S = 60
    ZONE = "topology.kubernetes.io/zone"
    
    
    def main() -> None:
        """Prepares the pod, and returns when the server can start."""
        name, address = os.environ["POD_NAME"], os.environ["POD_IP"]
        set_name, _, ordinal = name.rpartition("-")
        api = KubernetesApi(os.environ.get("NAMESPACE", ""))
        is_cluster = "PODS_URL" in os.environ
        pod_file = Path(f"/config/rucket-{ordinal}.toml")
        template = (pod_file if pod_file.exists() else Path("/config/rucket.toml")).read_text()
        location = read_location(api, os.environ["NODE_NAME"]) if is_cluster else ""
        Path("/etc/rucket/rucket.toml").write_text(pod_settings(template, address, location))
        if is_cluster and int(ordinal) >= BOOTSTRAP_NODE_COUNT:
            scheme, _, domain = os.environ["PODS_URL"].removesuffix(":9000").partition("://{}.")
            root = Credentials(*(os.environ[f"RUCKET_{key.upper()}"] for key in Credentials._fields))
            bootstrap_pods = [
                Pod(f"{set_name}-{each}", each, f"{set_name}-{each}.{domain}", scheme)
                for each in range(BOOTSTRAP_NODE_COUNT)
            ]
            join(AdminApi(domain, root), bootstrap_pods, name, address, metrics_port(template))
        if os.environ.get("GUARDED") == "true":
            report_start(api, set_name, name)
    
    
    def pod_settings(template: str, address: str, location: str) -> str:
        """Adds the failure domain to the settings, and selects IPv6 if the pod's address is IPv6."""
        if location and "\nlocation = " not in template:
            template = template.replace("[cluster]\n", f'[cluster]\nlocation = "{location}"\n', 1)
            log(f"This node's failure domain is {location}.")
        if ":" in address:
            template = re.sub(r'(?m)^bind = "0\.0\.0\.0:', 'bind = "[::]:', template)
            template = re.sub(r'(?m)^bind = "0\.0\.0\.0"', 'bind = "::"', template)
        return template
    
    
    def read_location(api: KubernetesApi, machine: str) -> str:
        """Returns the failure domain of a Kubernetes node."""
        zone = ""
        if os.environ.get("ZONES") != "false" and (ACCOUNT / "token").exists():
            zone = api.request("GET", f"/api/v1/nodes/{machine}")["metadata"]["labels"].get(ZONE, "")
        return f"zone={zone},host={machine[:64]}" if zone else f"host={machine[:64]}"
    
    
    def metrics_port(template: str) -> int | None:
        """Returns the port of the metrics endpoint, or None if other pods cannot reach the endpoint."""
        metrics = tomllib.loads(template).get("metrics", {})
        is_reachable = metrics.get("enabled", True) and metrics.get("bind") in {"0.0.0.0", "::"}
        return metrics.get("port") if is_reachable else None
    
    
    def join(
        admin: AdminApi, bootstrap_pods: list[Pod], name: str, address: str, port: int | None
    ) -> None:
        """Returns once this node belongs to the cluster, and adds the node if necessary.
    
        The bootstrap pods restart last in a rolling update. If the update changes the root key or the
        TLS settings, this pod cannot use their admin API. Their metrics on `port` need neither a key
        nor TLS, and show whether this node is already a member. The node's volume does not show that,
        because a removed node keeps its volume.
        """
        address = f"[{address}]:9002" if ":" in address else f"{address}:9002"
        reported, started_at = "", time.monotonic()
        while True:
            try:
                add_node(admin, bootstrap_pods, name, address)
            except AdminError as error:
                problem = error
            else:
                return
            if port is None:
                if time.monotonic() - started_at >= WAIT_WITHOUT_METRICS_S:
                    log(
                        f"Starting without a check of this node's membership. {problem} If this node "
                        "is new, delete its pod after you have fixed that problem."
                    )
                    return
            elif any(reports_member(pod, port, name) for pod in bootstrap_pods):
                log("This node is a member of the cluster.")
                return
            elif isinstance(problem, AccessError):
                # Kubernetes restarts the container with the Secret's current keys.
                sys.exit(
                    f"This new node cannot join the cluster. {problem} Restore the root key and the CA "
                    "that the running pods use, and change them after all new pods have joined."
                )
            if str(problem) != reported:
                reported = str(problem)
                log(f"Waiting for the cluster. {problem}")
            time.sleep(POLL_S)
    
    
    def add_node(admin: AdminApi, bootstrap_pods: list[Pod], name: str, address: str) -> None:
        """Adds this node to the cluster, unless it is already a member or a bootstrap node.
    
        Raises:
            AdminError: no pod accepted the request.
        """
        terms, problem = [], AdminError("No quorum exists yet.")
        for pod in bootstrap_pods:
            try:
                terms.append(admin.request(pod, "GET", "/_cluster/status")["term"])
                if not terms[-1]:
                    continue
                nodes = admin.request(pod, "GET", "/_cluster/nodes")["nodes"]
                if all(node["name"] != name for node in nodes):
                    admin.request(pod, "POST", "/_cluster/nodes", {"name": name, "address": address})
            except AdminError as error:
                problem = error
            else:
                log("This node is a member of the cluster.")
                return
        if terms != [0] * len(bootstrap_pods):
            raise problem
        log("This node is one of the initial nodes that bootstrap the cluster.")
    
    
    def reports_member(pod: Pod, port: int, name: str) -> bool:
        """Whether a pod's metrics list the node `name`. A removed node has the value NaN."""
        series = rf'(?m)^rucket_cluster_node_in_reach\{{[^}}]*\bnode="{re.escape(name)}"[^}}]*\}} [01]'
        with (
            suppress(OSError, http.client.HTTPException),
            closing(http.client.HTTPConnection(pod.address, port, CONNECT_TIMEOUT_S)) as connection,
        ):
            connection.request("GET", "/metrics")
            return bool(re.search(series, connection.getresponse().read().decode(errors="replace")))
        return False
    
    
    def report_start(api: KubernetesApi, set_name: str, name: str) -> None:
        """Clears the pod's state label, and opens its readiness gate if that is safe.
    
        The label must be cleared because a pod keeps its labels when its machine reboots, although a
        local disk may be empty after the reboot. The server starts even if Kubernetes does not respond.
        """
        for attempt in range(ATTEMPT_COUNT):
            time.sleep(POLL_S if attempt else 0)
            try:
                clear_state(api, name)
                open_gate_outside_rollouts(api, set_name, name)
            except KubernetesError as error:
                log(str(error))
            else:
                return
        log("This pod is waiting for the chart's controller (the `guard` pod) to mark it as ready.")
    
    
    def open_gate_outside_rollouts(api: KubernetesApi, set_name: str, name: str) -> None:
        """Opens the pod's readiness gate, unless the gate must pause a rolling update.
    
        Pod N keeps its gate closed if the update will restart pod N-1 next. The gate of the first pod
        never stays closed, and two adjacent pods never both keep their gates closed. A cluster with a
        quorum therefore has a ready pod even while the guard is down.
        """
        workload = read_workload(api, set_name)
        if workload is None or (pod := workload.pod(name)) is None or not pod.is_held:
            return
        next_pod = workload.restarts_after(pod)
        if next_pod and next_pod.ordinal == pod.ordinal - 1 and not next_pod.is_held:
            log(
                f"The rolling update is paused until pod {next_pod.name} can be stopped safely. The "
                "`guard` pod will then resume the update by marking this pod as ready."
            )
            # The pod with the next higher ordinal may still be waiting for the old instance of this
            # pod. Open its gate, because this pod now pauses the update.
            if (previous_pod := workload.pod(f"{set_name}-{pod.ordinal + 1}")) and previous_pod.is_held:
                open_gate(api, previous_pod)
        else:
            open_gate(api, pod)
    
    
    if __name__ == "__main__":
        main()  
  certificate.py: |
    """Issues the certificate of the pods, as `templates/certificate.yaml` does with Helm."""
    
    from __future__ import annotations
    
    import datetime as dt
    import ipaddress
    from typing import TYPE_CHECKING
    
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import rsa
    
    if TYPE_CHECKING:
        from collections.abc import Mapping, Sequence
    
    LIFETIME = dt.timedelta(days=3650)
    CA_LIFETIME = 2 * LIFETIME
    CLOCK_SKEW = dt.timedelta(hours=1)
    
    
    def issue(title: str, names: Sequence[str], kept: Mapping[str, bytes]) -> dict[str, bytes]:
        """Returns the files of a TLS Secret. A CA in `kept` is reused, so clients keep working."""
        files = dict(kept) if "ca.key" in kept else _create_ca(f"Rucket CA of {title}")
        ca = x509.load_pem_x509_certificate(files["ca.crt"])
        ca_key = serialization.load_pem_private_key(files["ca.key"], None)
        assert isinstance(ca_key, rsa.RSAPrivateKey), "the chart generates only RSA keys"
        ca_id = ca.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        key = _new_key()
        builder = (
            _builder(title, key, LIFETIME)
            .issuer_name(ca.subject)
            .add_extension(x509.SubjectAlternativeName(map(_general_name, names)), critical=False)
            .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(ca_id), critical=False
            )
        )
        return files | _files("tls", builder.sign(ca_key, hashes.SHA256()), key)
    
    
    def _create_ca(title: str) -> dict[str, bytes]:
        key = _new_key()
        usage = x509.KeyUsage(
            digital_signature=True,
            key_cert_sign=True,
            crl_sign=False,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            encipher_only=False,
            decipher_only=False,
        )
        builder = (
            _builder(title, key, CA_LIFETIME)
            .issuer_name(_name(title))
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
        )
        return _files("ca", builder.sign(key, hashes.SHA256()), key)
    
    
    def _builder(title: str, key: rsa.RSAPrivateKey, lifetime: dt.timedelta) -> x509.CertificateBuilder:
        now = dt.datetime.now(dt.UTC)
        return (
            x509.CertificateBuilder()
            .subject_name(_name(title))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - CLOCK_SKEW)
            .not_valid_after(now + lifetime)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        )
    
    
    def _new_key() -> rsa.RSAPrivateKey:
        return rsa.generate_private_key(public_exponent=65537, key_size=2048)
    
    
    def _name(title: str) -> x509.Name:
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, title)])
    
    
    def _general_name(name: str) -> x509.GeneralName:
        try:
            return x509.IPAddress(ipaddress.ip_address(name))
        except ValueError:
            return x509.DNSName(name)
    
    
    def _files(stem: str, certificate: x509.Certificate, key: rsa.RSAPrivateKey) -> dict[str, bytes]:
        pem = serialization.Encoding.PEM
        key_format = serialization.PrivateFormat.TraditionalOpenSSL
        return {
            f"{stem}.crt": certificate.public_bytes(pem),
            f"{stem}.key": key.private_bytes(pem, key_format, serialization.NoEncryption()),
        }
  create_secret.py: |
    """Generates the release's secrets once. The arguments name the keys to generate.
    
    This job runs only if the chart was rendered without access to Kubernetes. It never replaces a
    generated key or the CA. `TLS_NAMES` lists the names of the certificate, if the release needs one.
    """
    
    from __future__ import annotations
    
    import base64
    import datetime as dt
    import os
    import secrets
    import sys
    from typing import Any
    
    from certificate import LIFETIME, issue
    from kubernetes_api import KubernetesApi, KubernetesError
    from reporting import log
    from workload import read_workload
    
    SECRET_BYTES = 24
    
    
    def create_secret(
        api: KubernetesApi, name: str, release: str, keys: list[str], access_key: str
    ) -> None:
        """Creates the Secret `name`, or adds the missing keys to it.
    
        Raises:
            KubernetesError: a request failed, for example because another job has changed the Secret.
        """
        found = api.request("GET", f"secrets/{name}") or {}
        missing = [key for key in keys if key not in found.get("data", {})]
        workload = read_workload(api, name) if "cluster_secret" in missing else None
        if workload and any(pod.is_serving for pod in workload.pods):
            sys.exit(
                f"Secret {name} has no cluster_secret, and the running pods cannot open their data "
                "with a new one. Restore the Secret. The pods have the value in the environment "
                "variable RUCKET__CLUSTER__SECRET."
            )
        values = {key: secrets.token_hex(SECRET_BYTES) for key in missing}
        if "secret_key" in keys:
            values["access_key"] = access_key
        files = {key: value.encode() for key, value in values.items()}
        _store(api, release, found, {"metadata": {"name": name}}, files)
        log(f"Secret {name} is complete. Generated keys: {', '.join(missing) or 'none'}.")
    
    
    def create_certificate(api: KubernetesApi, title: str, release: str, names: str) -> None:
        """Issues the certificate of the pods, unless a current certificate has the same names.
    
        Raises:
            KubernetesError: a request failed.
        """
        name, today = f"{title}-generated-tls", dt.datetime.now(dt.UTC).date()
        found = api.request("GET", f"secrets/{name}") or {}
        issued = found.get("metadata", {}).get("annotations", {})
        if issued.get("rucket/names") == names and issued.get("rucket/renew-after", "") >= str(today):
            return
        kept = {key: base64.b64decode(value) for key, value in found.get("data", {}).items()}
        annotations = {"rucket/names": names, "rucket/renew-after": str(today + LIFETIME / 2)}
        secret = {"metadata": {"name": name, "annotations": annotations}, "type": "kubernetes.io/tls"}
        _store(api, release, found, secret, issue(title, names.split(), kept))
        log(f"Secret {name} has a new certificate for {names}.")
    
    
    def _store(
        api: KubernetesApi,
        release: str,
        found: dict[str, Any],
        secret: dict[str, Any],
        files: dict[str, bytes],
    ) -> None:
        """Creates `secret`, or patches the Secret that was `found`."""
        metadata = secret["metadata"]
        annotations = metadata.setdefault("annotations", {})
        annotations["argocd.argoproj.io/sync-options"] = "Prune=false,Delete=false"
        data = {key: base64.b64encode(value).decode() for key, value in files.items()}
        if found:
            metadata["resourceVersion"] = found["metadata"]["resourceVersion"]
            api.request("PATCH", f"secrets/{metadata['name']}", secret | {"data": data})
        else:
            # These fields let a later `helm install` adopt the Secret.
            annotations["meta.helm.sh/release-name"] = release
            annotations["meta.helm.sh/release-namespace"] = api.namespace
            metadata["labels"] = {"app.kubernetes.io/managed-by": "Helm"}
            api.request("POST", "secrets", secret | {"data": data})
    
    
    def main(keys: list[str]) -> None:
        """Exits with an error message if a Secret is not complete."""
        api, name = KubernetesApi(os.environ["NAMESPACE"]), os.environ["NAME"]
        try:
            if keys:
                create_secret(api, name, os.environ["RELEASE"], keys, os.environ["ACCESS_KEY"])
            if names := os.environ["TLS_NAMES"]:
                create_certificate(api, name, os.environ["RELEASE"], names)
        except KubernetesError as error:
            sys.exit(str(error))
    
    
    if __name__ == "__main__":
        main(sys.argv[1:])  
  background_check.py: |
    """Runs a safety check in a thread, because a check examines every blob and can take hours."""
    
    from __future__ import annotations
    
    import threading
    import time
    from typing import TYPE_CHECKING
    
    if TYPE_CHECKING:
        from admin_api import AdminApi, Verdict
        from workload import Workload
    
    VALID_S = 30
    RETRY_S = 5
    
    
    class BackgroundCheck:
        """Runs at most one check at a time. A verdict is discarded if a pod has changed meanwhile."""
    
        def __init__(self, admin: AdminApi, check: str) -> None:
            self._admin, self._check = admin, check
            self._thread: threading.Thread | None = None
            self._subject: object = None
            self._verdict: Verdict | None = None
            self._expires_at = 0.0
    
        def poll(self, workload: Workload, name: str) -> Verdict | None:
            """Returns the verdict for a node, or None while the check is running.
    
            A positive verdict is returned only once, so it permits only one action.
            """
            if self._thread is not None and self._thread.is_alive():
                return None
            pods = [(pod.uid, pod.restart_count, pod.is_serving) for pod in workload.pods]
            subject, verdict = (name, workload.replicas, pods), self._verdict
            if verdict is not None and subject == self._subject and time.monotonic() < self._expires_at:
                if verdict.is_safe:
                    self._verdict = None
                return verdict
            self._subject, self._verdict = subject, None
            self._thread = threading.Thread(target=self._run, args=(workload, name), daemon=True)
            self._thread.start()
            return None
    
        def _run(self, workload: Workload, name: str) -> None:
            started_at = time.monotonic()
            verdict = self._admin.check(workload.pods, self._check, [name])
            now = time.monotonic()
            # The pause after a refusal keeps checks from running more than half of the time.
            self._expires_at = now + (VALID_S if verdict.is_safe else max(RETRY_S, now - started_at))
            self._verdict = verdict
  evictions.py: |
    """Decides which pods Kubernetes may evict, by labelling them.
    
    One PodDisruptionBudget counts only the pods that are labelled `in-sync`. Two more budgets forbid
    the eviction of pods without a label. A new pod has no label, so it blocks all evictions until the
    guard has verified its data, even while the guard is not running.
    
    Source: Rook's managed disruption budgets, which are adjusted according to data health.
    """
    
    from __future__ import annotations
    
    from typing import TYPE_CHECKING, Any
    
    from admin_api import AdminError, is_in_sync
    from reporting import log
    from workload import STATE_LABEL, ordinal_of
    
    if TYPE_CHECKING:
        from admin_api import AdminApi
        from background_check import BackgroundCheck
        from kubernetes_api import KubernetesApi
        from reporting import Warnings
        from workload import Pod, Workload
    
    IN_SYNC = "in-sync"
    DOWN = "down"
    """The label of a pod that is down while all other pods are in sync.
    
    No disruption budget covers such a pod, so a node drain can evict it.
    """
    DOWN_S = 60
    IDLE_POLL_S = 10
    TOLERANCE_S = 15
    """How long a verified pod keeps its label while its node is missing blobs.
    
    This tolerance is needed because a new blob reaches some nodes slightly later than others.
    """
    
    
    class EvictionController:
        """Keeps the pod labels up to date."""
    
        def __init__(
            self, api: KubernetesApi, admin: AdminApi, check: BackgroundCheck, warnings: Warnings
        ) -> None:
            self._api, self._admin, self._check, self._warnings = api, admin, check, warnings
            self._nodes: dict[str, dict[str, Any]] = {}
            self._behind_since: dict[str, float] = {}
            self._idle_until = 0.0
    
        def reconcile(self, workload: Workload, now: float) -> None:
            """Checks the pods once and updates their labels."""
            # A scale-down must block evictions immediately, even if the cluster is slow to respond.
            was_blocked = bool(self._block_for_nodes_without_pods(workload))
            is_idle = all(pod.state == IN_SYNC and pod.is_serving for pod in workload.pods)
            if is_idle and not (was_blocked or self._behind_since) and now < self._idle_until:
                return
            self._idle_until, problem = now + IDLE_POLL_S, ""
            try:
                self._nodes = self._admin.nodes(workload.pods)
            except AdminError as error:
                problem = f"The state of the cluster is unknown. {error}"
            stranded = self._block_for_nodes_without_pods(workload)
            self._warnings.report(workload, "NodesWithoutPods", stranded)
            if was_blocked or stranded:
                return
            self._warn_about_shared_machine(workload)
            synced = [pod for pod in workload.pods if not problem and self._is_in_sync(pod)]
            self._behind_since = {
                pod.uid: self._behind_since.get(pod.uid, now)
                for pod in workload.pods
                if pod not in synced
            }
            verified = [
                pod
                for pod in workload.pods
                if pod.state == IN_SYNC
                and pod.is_serving
                and now - self._behind_since.get(pod.uid, now) < TOLERANCE_S
            ]
            for pod in workload.pods:
                if pod not in verified:
                    is_down = not pod.is_serving and now - self._behind_since[pod.uid] >= DOWN_S
                    self._label(pod, DOWN if is_down and len(verified) >= workload.replicas - 1 else "")
            behind = [pod.name for pod in workload.pods if pod not in (*verified, *synced)]
            if behind and not problem:
                problem = f"These pods are down or are still being backfilled: {', '.join(behind)}."
            if candidates := [pod for pod in synced if pod not in verified]:
                # The backlog is a node's own report. The check confirms it from the stored blobs.
                peer = (verified or candidates)[0]
                verdict = self._check.poll(workload, peer.name)
                if verdict is None:
                    return
                if verdict.is_safe:
                    for pod in candidates:
                        self._label(pod, IN_SYNC)
                problem = problem or verdict.reason
            self._warnings.report(workload, "EvictionsBlocked", problem)
    
        def _is_in_sync(self, pod: Pod) -> bool:
            node = self._nodes.get(pod.name)
            return bool(pod.is_serving and node and node["state"] == "member" and is_in_sync(node))
    
        def _block_for_nodes_without_pods(self, workload: Workload) -> str:
            """Returns a warning if any cluster node has no pod in the StatefulSet."""
            ordinals = [ordinal_of(workload.name, name) or 0 for name in self._nodes]
            stranded = sorted(ordinal for ordinal in ordinals if ordinal >= workload.replicas)
            message = ""
            if stranded:
                for pod in workload.pods:
                    self._label(pod, "")
                names = ", ".join(f"{workload.name}-{ordinal}" for ordinal in stranded)
                message = (
                    f"The StatefulSet was scaled down, but {names} did not leave the cluster. All "
                    f"evictions are blocked. Run `kubectl -n {self._api.namespace} scale "
                    f"statefulset/{workload.name} --replicas={stranded[-1] + 1}`, and then lower "
                    "replicaCount with Helm, which drains the nodes first."
                )
            return message
    
        def _warn_about_shared_machine(self, workload: Workload) -> None:
            voters = [n for n, node in self._nodes.items() if node["role"] in {"leader", "follower"}]
            machines = [pod.machine for pod in workload.pods if pod.name in voters]
            crowded = [each for each in machines if 2 * machines.count(each) > max(len(voters), 3)]
            message = ""
            if crowded:
                message = (
                    f"A majority of the Raft voters run on {crowded[0]}, so the cluster would not "
                    "survive the loss of that machine. Add machines and move a pod."
                )
            self._warnings.report(workload, "VotersShareMachine", message)
    
        def _label(self, pod: Pod, state: str) -> None:
            if pod.state != state:
                patch = {"metadata": {"uid": pod.uid, "labels": {STATE_LABEL: state or None}}}
                self._api.request("PATCH", f"pods/{pod.name}", patch)
                log(f"Pod {pod.name} is {state or 'unverified'}.")
  rollouts.py: |
    """Pauses rolling updates of the StatefulSet until the next pod passes `ok-to-stop`.
    
    Kubernetes restarts the next pod as soon as the previous pod is ready. The guard therefore keeps the
    readiness gate of the previous pod closed until the next pod can stop. Unlike a partitioned update
    or the OnDelete strategy, this keeps `helm --wait` and `kubectl rollout status` working.
    
    Source: Strimzi's roller, which checks the availability of Kafka partitions before each restart.
    """
    
    from __future__ import annotations
    
    from typing import TYPE_CHECKING
    
    from reporting import log
    from workload import delete_pod, open_gate
    
    if TYPE_CHECKING:
        from background_check import BackgroundCheck
        from kubernetes_api import KubernetesApi
        from reporting import Warnings
        from workload import Pod, Workload
    
    STUCK_S = 30
    
    
    class RolloutController:
        """Lets a rolling update continue when that is safe.
    
        Args:
            check: runs `ok-to-stop`. None lets every restart proceed.
        """
    
        def __init__(
            self, api: KubernetesApi, check: BackgroundCheck | None, warnings: Warnings
        ) -> None:
            self._api, self._check, self._warnings = api, check, warnings
            self._stuck_since: dict[str, float] = {}
            self._down_since: dict[str, float] = {}
    
        def reconcile(self, workload: Workload, now: float) -> None:
            """Takes the next step of a rolling update, if there is one."""
            if not workload.update_revision:
                return
            waiting = []
            for pod in [pod for pod in workload.pods if pod.is_held and not pod.is_terminating]:
                next_pod = workload.restarts_after(pod)
                if next_pod is None or pod.revision != workload.update_revision:
                    open_gate(self._api, pod)
                else:
                    waiting.append((pod, next_pod))
            incomplete = [pod for pod in workload.pods if workload.claim_sizes.keys() - pod.volumes]
            if incomplete:
                self._add_volumes(workload, incomplete[0], now)
            elif waiting:
                pod, next_pod = waiting[-1]
                if pod.is_serving and self._may_stop(workload, next_pod, now):
                    open_gate(self._api, pod)
            else:
                self._down_since = {}
                self._warnings.report(workload, "RolloutWaiting", "")
            self._replace_stuck_pod(workload, now)
    
        def _may_stop(self, workload: Workload, pod: Pod, now: float) -> bool:
            """Returns whether the pod may be restarted now.
    
            A pod that has been down for a long time may always be restarted, because the update may
            repair it.
            """
            self._down_since = {} if pod.is_serving else {pod.uid: self._down_since.get(pod.uid, now)}
            if self._check is None or now - self._down_since.get(pod.uid, now) >= STUCK_S:
                return True
            verdict = self._check.poll(workload, pod.name)
            if verdict is None:
                return False
            if verdict.is_safe:
                log(f"It is OK to stop {pod.name}.")
            message = "" if verdict.is_safe else f"It is not OK to stop {pod.name}. {verdict.reason}"
            self._warnings.report(workload, "RolloutWaiting", message)
            return verdict.is_safe
    
        def _add_volumes(self, workload: Workload, pod: Pod, now: float) -> None:
            """Replaces the lowest-numbered pod that is missing a volume.
    
            Kubernetes cannot add a volume to an existing pod. When the StatefulSet controller tries and
            fails, it skips all pods with higher ordinals. The pods must therefore be replaced in
            ascending order.
            """
            serving = [each for each in workload.pods if each.ordinal < pod.ordinal and each.is_serving]
            is_next = len(serving) == pod.ordinal and not pod.is_terminating
            if is_next and self._may_stop(workload, pod, now):
                log(f"Deleting pod {pod.name}, so that it starts with its new volumes.")
                delete_pod(self._api, pod)
    
        def _replace_stuck_pod(self, workload: Workload, now: float) -> None:
            """Deletes the next pod to be updated if it is broken and Kubernetes does not replace it.
    
            This works around a bug in Kubernetes 1.35.0 to 1.35.3: kubernetes/kubernetes#137409.
            """
            pods = [pod for pod in workload.pods if pod.ordinal < workload.replicas]
            while pods and pods[-1].is_ready and pods[-1].revision == workload.update_revision:
                pods.pop()
            stuck = [
                pod
                for pod in pods[-1:]
                if pod.revision != workload.update_revision
                and not (pod.is_serving or pod.is_terminating)
                and workload.claim_sizes.keys() <= pod.volumes
            ]
            self._stuck_since = {pod.uid: self._stuck_since.get(pod.uid, now) for pod in stuck}
            for pod in stuck:
                if now - self._stuck_since[pod.uid] >= STUCK_S:
                    log(f"Deleting pod {pod.name}, which is broken and runs an outdated revision.")
                    delete_pod(self._api, pod)
  guard.py: |
    """The guard: a controller that keeps evictions and rolling updates from endangering data.
    
    The guard is stateless and serves no requests. While the guard is down, the cluster keeps serving, a
    rolling update pauses, and only evictions that were already allowed can take place.
    """
    
    from __future__ import annotations
    
    import os
    import signal
    import sys
    import time
    
    from admin_api import OK_TO_STOP, SAFE_TO_DESTROY, AdminApi
    from background_check import BackgroundCheck
    from evictions import EvictionController
    from kubernetes_api import KubernetesApi, KubernetesError
    from reporting import Warnings, log
    from rollouts import RolloutController
    from workload import read_workload
    
    POLL_S = 2
    
    
    def main() -> None:
        """Runs the reconciliation loop until the pod is stopped."""
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        api, admin = KubernetesApi(os.environ["NAMESPACE"]), AdminApi(os.environ["PODS_DOMAIN"])
        name, warnings = os.environ["NAME"], Warnings(api)
        is_forced = os.environ["ALLOW_UNREADY_PODS"] == "true"
        controllers = (
            EvictionController(api, admin, BackgroundCheck(admin, SAFE_TO_DESTROY), warnings),
            RolloutController(api, None if is_forced else BackgroundCheck(admin, OK_TO_STOP), warnings),
        )
        log(f"Guarding StatefulSet {name}.")
        while True:
            try:
                if workload := read_workload(api, name):
                    for controller in controllers:
                        controller.reconcile(workload, time.monotonic())
            except KubernetesError as error:
                log(str(error))
            time.sleep(POLL_S)
    
    
    if __name__ == "__main__":
        main()

---
# Source: rucket/templates/serviceaccount.yaml
# The zone of a pod is a label of its Kubernetes node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: default-rucket-zones
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
# Source: rucket/templates/serviceaccount.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: default-rucket-zones
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: default-rucket-zones}
subjects:
  - {kind: ServiceAccount, name: "rucket", namespace: "default"}
---
# Source: rucket/templates/guard.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rucket-guard
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: ["rucket"], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods, pods/status], verbs: [patch, delete], resourceNames: ["rucket-0","rucket-1","rucket-2","rucket-3","rucket-4","rucket-5","rucket-6","rucket-7","rucket-8","rucket-9","rucket-10","rucket-11","rucket-12","rucket-13","rucket-14","rucket-15","rucket-16","rucket-17","rucket-18","rucket-19","rucket-20","rucket-21","rucket-22","rucket-23","rucket-24","rucket-25","rucket-26","rucket-27","rucket-28","rucket-29","rucket-30","rucket-31","rucket-32","rucket-33","rucket-34","rucket-35","rucket-36","rucket-37","rucket-38","rucket-39","rucket-40","rucket-41","rucket-42","rucket-43","rucket-44","rucket-45","rucket-46","rucket-47","rucket-48","rucket-49","rucket-50","rucket-51","rucket-52","rucket-53","rucket-54","rucket-55","rucket-56","rucket-57","rucket-58","rucket-59","rucket-60","rucket-61","rucket-62","rucket-63","rucket-64","rucket-65","rucket-66","rucket-67","rucket-68","rucket-69","rucket-70","rucket-71","rucket-72","rucket-73","rucket-74","rucket-75","rucket-76","rucket-77","rucket-78","rucket-79","rucket-80","rucket-81","rucket-82","rucket-83","rucket-84","rucket-85","rucket-86","rucket-87","rucket-88","rucket-89","rucket-90","rucket-91","rucket-92","rucket-93","rucket-94","rucket-95","rucket-96","rucket-97","rucket-98","rucket-99"]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
# Source: rucket/templates/secret-job.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rucket-create-secret
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]} # Kubernetes cannot restrict this verb to a name.
  - {apiGroups: [""], resources: [secrets], resourceNames: ["rucket-generated-tls"], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: ["rucket"], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
# Source: rucket/templates/serviceaccount.yaml
# The init container opens the readiness gate of its pod, so that the pod does not depend on the guard.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rucket-prepare
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: ["rucket"], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods/status], verbs: [patch], resourceNames: ["rucket-0","rucket-1","rucket-2","rucket-3","rucket-4","rucket-5","rucket-6","rucket-7","rucket-8","rucket-9","rucket-10","rucket-11","rucket-12","rucket-13","rucket-14","rucket-15","rucket-16","rucket-17","rucket-18","rucket-19","rucket-20","rucket-21","rucket-22","rucket-23","rucket-24","rucket-25","rucket-26","rucket-27","rucket-28","rucket-29","rucket-30","rucket-31","rucket-32","rucket-33","rucket-34","rucket-35","rucket-36","rucket-37","rucket-38","rucket-39","rucket-40","rucket-41","rucket-42","rucket-43","rucket-44","rucket-45","rucket-46","rucket-47","rucket-48","rucket-49","rucket-50","rucket-51","rucket-52","rucket-53","rucket-54","rucket-55","rucket-56","rucket-57","rucket-58","rucket-59","rucket-60","rucket-61","rucket-62","rucket-63","rucket-64","rucket-65","rucket-66","rucket-67","rucket-68","rucket-69","rucket-70","rucket-71","rucket-72","rucket-73","rucket-74","rucket-75","rucket-76","rucket-77","rucket-78","rucket-79","rucket-80","rucket-81","rucket-82","rucket-83","rucket-84","rucket-85","rucket-86","rucket-87","rucket-88","rucket-89","rucket-90","rucket-91","rucket-92","rucket-93","rucket-94","rucket-95","rucket-96","rucket-97","rucket-98","rucket-99"]}
---
# Source: rucket/templates/guard.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rucket-guard
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rucket-guard}
subjects: [{kind: ServiceAccount, name: rucket-guard, namespace: "default"}]

---
# Source: rucket/templates/secret-job.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rucket-create-secret
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rucket-create-secret}
subjects: [{kind: ServiceAccount, name: rucket-create-secret, namespace: "default"}]

---
# Source: rucket/templates/serviceaccount.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rucket-prepare
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rucket-prepare}
subjects:
  - {kind: ServiceAccount, name: "rucket", namespace: "default"}

---
# Source: rucket/templates/service.yaml
# Clients
apiVersion: v1
kind: Service
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
  annotations:
    traefik.ingress.kubernetes.io/service.serversscheme: https
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "rucket"
    app.kubernetes.io/instance: "rucket"
  ports:
    - name: s3
      port: 443
      targetPort: s3
---
# Source: rucket/templates/service.yaml
# Nodes discover each other through this Service. It includes unready pods, because readiness requires discovery.
apiVersion: v1
kind: Service
metadata:
  name: rucket-headless
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "rucket"
    app.kubernetes.io/instance: "rucket"
  ports:
    - {name: s3, port: 9000}
    - {name: metrics, port: 9001}
    - {name: metadata, port: 9002}
    - {name: objects, port: 9003}

---
# Source: rucket/templates/guard.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rucket-guard
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "rucket-guard"
      app.kubernetes.io/instance: "rucket"
      app.kubernetes.io/component: guard
  template:
    metadata:
      labels:
        app.kubernetes.io/component: guard
        app.kubernetes.io/instance: rucket
        app.kubernetes.io/name: rucket-guard
      annotations:
        checksum/scripts: 542ca6d2b1c7a8b9c7433fe694d3c35a2e6f6613fdfb563fcd513fea95d0523e
        checksum/credentials: f1cb6875583384f518539b2eef47afb6d8775c0458e1e00e70d79a4a9415438d
    spec:
      serviceAccountName: "rucket-guard"
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 20
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 20
      containers:
        - name: guard
          image: rucket:0.8.0
          imagePullPolicy: IfNotPresent
          command: ["python3","/scripts/guard.py"]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NAME, value: "rucket"}
            - {name: PODS_DOMAIN, value: "rucket-headless.default.svc.cluster.local"}
            - {name: ALLOW_UNREADY_PODS, value: "false"}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: credentials, mountPath: /secrets/credentials}
            - {name: tls, mountPath: /secrets/tls}
      volumes:
        - {name: scripts, configMap: {name: "rucket"}}
        -
          name: kubernetes
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
        -
          name: credentials
          secret:
            secretName: "rucket"
            optional: true
            items: [{key: access_key, path: access_key}, {key: secret_key, path: secret_key}]
        - {name: tls, secret: {secretName: "rucket-generated-tls", optional: true, items: [{key: ca.crt, path: ca.crt}]}}
---
# Source: rucket/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "rucket"
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
  annotations:
    checksum/pod: 49acb7593791f37b37fae3e9fa93fdb86deff24b6b6cd3e5dccd950949ab9618
    rucket/drains-on-rollback: "true"
spec:
  replicas: 3
  serviceName: rucket-headless
  podManagementPolicy: Parallel # nodes wait for each other at the first start
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: "rucket"
      app.kubernetes.io/instance: "rucket"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: rucket
        app.kubernetes.io/name: rucket
      annotations:
        checksum/settings: 59f0bafb3f4681a849ec4ad219bec93350f59c435b3901217de854fbe07f714f
        checksum/credentials: e0da8a1bc4a0eef9773284a300677fe950526fea159b3c12d2e141ee23f16917
        kubectl.kubernetes.io/default-container: rucket
    spec:
      serviceAccountName: "rucket"
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchExpressions:
              - key: statefulset.kubernetes.io/pod-name
                operator: Exists
              matchLabels:
                app.kubernetes.io/instance: rucket
                app.kubernetes.io/name: rucket
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "rucket"
              app.kubernetes.io/instance: "rucket"
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "rucket"
              app.kubernetes.io/instance: "rucket"
      readinessGates: [{conditionType: rucket/rollout-may-continue}]
      initContainers:
        - name: prepare
          image: rucket:0.8.0
          imagePullPolicy: IfNotPresent
          command: [python3, /config/prepare_pod.py]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PODS_URL, value: "https://{}.rucket-headless.default.svc.cluster.local:9000"}
            - name: RUCKET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: "rucket", key: access_key}}
            - name: RUCKET_SECRET_KEY
              valueFrom: {secretKeyRef: {name: "rucket", key: secret_key}}
            - {name: SSL_CERT_FILE, value: /tls/ca.crt}
            - {name: ZONES, value: "true"}
            - {name: GUARDED, value: "true"}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: settings, mountPath: /etc/rucket}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: tls, mountPath: /tls}
      containers:
        - name: rucket
          image: rucket:0.8.0
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: RUCKET__AUTH__ACCESS_KEY
              valueFrom: {secretKeyRef: {name: "rucket", key: access_key}}
            - name: RUCKET__AUTH__SECRET_KEY
              valueFrom: {secretKeyRef: {name: "rucket", key: secret_key}}
            - name: RUCKET__CLUSTER__SECRET
              valueFrom: {secretKeyRef: {name: "rucket", key: cluster_secret}}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: metrics, containerPort: 9001}
            - {name: metadata, containerPort: 9002}
            - {name: objects, containerPort: 9003}
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}} # wait until Services stop routing new connections here
          startupProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: HTTPS}
            failureThreshold: 720
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: HTTPS}
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            # A region that is catching up or being restored needs its Services for replication and administration. Its clients get 503.
            httpGet: {path: "/minio/health/ready?scope=node", port: s3, scheme: HTTPS}
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 6
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /etc/rucket}
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /tls}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: "rucket"}}
        - {name: settings, emptyDir: {}}
        -
          name: kubernetes
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
        - name: tls
          secret:
            secretName: "rucket-generated-tls"
            defaultMode: 0440
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: "data"
        labels:
          app.kubernetes.io/name: "rucket"
          app.kubernetes.io/instance: "rucket"
      spec:
        accessModes:
          - ReadWriteOnce
        resources: {requests: {storage: "100Gi"}}

---
# Source: rucket/templates/secret-job.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: rucket-create-secret-7dafbd38
  labels:
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: rucket
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: rucket-0.8.0
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/component: create-secret
        app.kubernetes.io/instance: rucket
        app.kubernetes.io/name: rucket-create-secret
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - python3
        - /scripts/create_secret.py
        env:
        - name: NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: NAME
          value: rucket
        - name: PODS_DOMAIN
          value: rucket-headless.default.svc.cluster.local
        - name: ACCESS_KEY
          value: admin
        - name: RELEASE
          value: rucket
        - name: TLS_NAMES
          value: '*.rucket-headless.default.svc.cluster.local rucket rucket.default rucket.default.svc
            rucket.default.svc.cluster.local rucket-console rucket-console.default rucket-console.default.svc
            rucket-console.default.svc.cluster.local localhost 127.0.0.1 ::1'
        image: rucket:0.8.0
        imagePullPolicy: IfNotPresent
        name: create-secret
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /scripts
          name: scripts
        - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          name: kubernetes
          readOnly: true
        - mountPath: /secrets/credentials
          name: credentials
        - mountPath: /secrets/tls
          name: tls
      enableServiceLinks: false
      restartPolicy: OnFailure
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: rucket-create-secret
      volumes:
      - configMap:
          name: rucket
        name: scripts
      - name: kubernetes
        projected:
          defaultMode: 288
          sources:
          - serviceAccountToken:
              expirationSeconds: 3600
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
      - name: credentials
        secret:
          items:
          - key: access_key
            path: access_key
          - key: secret_key
            path: secret_key
          optional: true
          secretName: rucket
      - name: tls
        secret:
          items:
          - key: ca.crt
            path: ca.crt
          optional: true
          secretName: rucket-generated-tls
