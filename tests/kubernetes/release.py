"""The chart as it is installed in a namespace, and its clients."""

import base64
import json
import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager
from threading import Event
from typing import Any, Final

import boto3
from botocore.config import Config
from botocore.exceptions import ConnectionError as NoConnectionError
from mypy_boto3_s3 import S3Client
from rich.console import Console

from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.substrates.helm_releases import CHART
from rucket_platform.substrates.pods import Pods
from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.progress import Progress
from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run
from tests.support.server import free_ports

BUCKET: Final = "kept"
WAIT_S_MAX: Final = 300
_WRITE_PAUSE_S: Final = 0.2


class Release:
    """The chart, installed in a namespace.

    Args:
        namespace: Which is there.
        image: What pods run, as REPOSITORY:TAG.
        options: Of every `helm upgrade`.
        name: Of its StatefulSet.
        release: Helm's name for it.
    """

    def __init__(
        self,
        namespace: str,
        image: str,
        options: Sequence[str],
        name: str = "store",
        release: str = "store",
    ) -> None:
        self.namespace = namespace
        self.helm_program = ensure_helm(Progress(Console(stderr=True)))
        self._name, self._release = name, release
        repository, _, tag = image.rpartition(":")
        names = f"image.repository={repository},image.tag={tag},fullnameOverride={name}"
        self.options = (*options, "--set-string", names)

    def share_machines(self) -> None:
        """Lets the release have more pods than Kubernetes has nodes."""
        self.options = (*self.options, "--set=podAntiAffinity=soft")

    def helm(self, *arguments: str) -> str:
        """Runs Helm in the namespace."""
        return run(self.helm_program, *arguments, "-n", self.namespace)

    def kubectl(self, *arguments: str) -> str:
        """Runs kubectl in the namespace."""
        return run("kubectl", "-n", self.namespace, *arguments)

    def get(self, name: str) -> dict[str, Any]:
        """An object of Kubernetes, such as `pod/store-0`."""
        return dict(json.loads(self.kubectl("get", name, "-o", "json")))

    def upgrade(self, *values: str, wait: bool = True) -> None:
        """Installs or upgrades; with `wait`, returns once all pods are ready."""
        command = ["upgrade", "--install", self._release, str(CHART), "--timeout=10m"]
        command += [*self.options, *(["--wait"] if wait else [])]
        self.helm(*command, *(f"--set={value}" for value in values))

    def request(self, question: str) -> dict[str, Any]:
        """What `rucket cluster` answers in the first pod."""
        command = ("rucket", "cluster", question, "-c", "/etc/rucket/rucket.toml", "-f", "json")
        pod = ("exec", f"{self._name}-0", "-c", "rucket", "--")
        return dict(json.loads(self.kubectl(*pod, *command)))

    def nodes(self) -> list[str]:
        """The names of the cluster's nodes."""
        return sorted(node["name"] for node in self.request("list-nodes")["nodes"])

    def identities(self) -> dict[str, str]:
        """Those of its pods, by their names: a pod that is made anew has another one."""
        found = Pods(self._release, self.namespace).all()
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in found}

    def may_evict(self, pod: str, *, is_dry_run: bool = True) -> bool:
        """Requests an eviction as `kubectl drain` does, and returns whether it was granted."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction"
        done = subprocess.run(
            ["kubectl", "create", "--raw", path + "?dryRun=All" * is_dry_run, "-f", "-"],
            input=json.dumps(eviction),
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0 or "disruption budget" in done.stderr, done.stderr
        return done.returncode == 0

    def await_warning(self, reason: str, text: str) -> None:
        """Returns once the guard has recorded an event that contains `text`."""
        events = ("get", "events", f"--field-selector=reason={reason}", "-o=jsonpath={..message}")
        wait_until(lambda: text in self.kubectl(*events), timeout_s=WAIT_S_MAX, description=reason)

    def wait_for(self, pod: str, *, is_ready: bool) -> None:
        """Returns once Kubernetes takes `pod` for ready, or not."""
        condition = f"--for=condition=Ready={is_ready}"
        self.kubectl("wait", f"pod/{pod}", condition, f"--timeout={WAIT_S_MAX}s")

    @contextmanager
    def forwarded_client(self, pod: str) -> Iterator[S3Client]:
        """An S3 client of one of the pods, by a port that kubectl forwards."""
        (port,) = free_ports(1)
        command = ["kubectl", "-n", self.namespace, "port-forward", f"pod/{pod}", f"{port}:9000"]
        forward = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        try:
            with self.client_at(f"{self._scheme()}://127.0.0.1:{port}") as client:
                yield client
        finally:
            forward.terminate()
            forward.wait()

    def client_of_service(self) -> AbstractContextManager[S3Client]:
        """An S3 client at the address of the Service, which only a local Kubernetes lets reach."""
        service = self.get(f"service/{self._name}")["spec"]
        return self._client_at_address(service["clusterIP"], service["ports"][0]["port"])

    def client_of_pod(self, pod: str) -> AbstractContextManager[S3Client]:
        """The same at the address of a pod."""
        return self._client_at_address(self.get(f"pod/{pod}")["status"]["podIP"], 9000)

    def ca_certificate(self) -> bytes:
        """The certificate of the CA that clients need. Empty for plain HTTP."""
        volumes = self.get(f"statefulset/{self._name}")["spec"]["template"]["spec"]["volumes"]
        names = [each["secret"]["secretName"] for each in volumes if each["name"] == "tls"]
        return base64.b64decode(self.get(f"secret/{names[0]}")["data"]["ca.crt"]) if names else b""

    def _scheme(self) -> str:
        return "https" if self.ca_certificate() else "http"

    def _client_at_address(self, address: str, port: int) -> AbstractContextManager[S3Client]:
        name = f"{self._name}.{self.namespace}.svc"
        return self.client_at(f"{self._scheme()}://{address}:{port}", name)

    def check(self, pod: str, bodies: Mapping[str, bytes]) -> None:
        """All objects are there, by a pod."""
        with self.forwarded_client(pod) as client:
            assert differing(client, bodies) == []

    def last_words(self) -> str:
        """How its pods are, and the ends of their logs."""
        logs = ("--all-containers", "--prefix", "--ignore-errors", "--tail=30")
        commands = (
            ("get", "pods,pvc", "-o", "wide"),
            ("get", "events", "--field-selector=type=Warning"),
            ("logs", f"--selector=app.kubernetes.io/instance={self._release}", *logs),
        )
        return "".join(
            subprocess.run(
                ["kubectl", "--request-timeout=20s", "-n", self.namespace, *command],
                capture_output=True,
                text=True,
                check=False,
            ).stdout
            for command in commands
        )

    @contextmanager
    def client_at(self, endpoint: str, certified_name: str = "") -> Iterator[S3Client]:
        """An S3 client of the root user, once the endpoint answers.

        Args:
            certified_name: The name that the certificate must have in place of the endpoint's host.
                This machine cannot resolve the names of Services.
        """
        found = self.get(f"secret/{self._name}")["data"]
        keys = {name: base64.b64decode(value).decode() for name, value in found.items()}
        ca_file = ca_file_for(self.ca_certificate().decode() or None)
        root = s3_client(endpoint, keys["access_key"], keys["secret_key"], ca_file=ca_file)
        if ca_file and certified_name:
            pools = root._endpoint.http_session._manager  # type: ignore[attr-defined]
            pools.connection_pool_kw["server_hostname"] = certified_name
        with closing(root) as client:
            wait_until(lambda: _answers(client), timeout_s=WAIT_S_MAX, description=endpoint)
            yield client


def s3_client(
    endpoint: str, key: str, secret: str, region: str = "us-east-1", ca_file: str | None = None
) -> S3Client:
    """A client whose retries outlast the time in which Kubernetes misses a node."""
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name=region,
        verify=ca_file,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        config=Config(
            retries={"mode": "standard", "total_max_attempts": 15},
            connect_timeout=2,
            read_timeout=20,
            s3={"addressing_style": "path"},
        ),
    )


def write_objects(client: S3Client, prefix: str, count: int) -> dict[str, bytes]:
    """Write small, middling and large objects; return their bodies by their keys."""
    bodies = {
        f"{prefix}-{number}": os.urandom((100, 50_000, 3 << 20)[number % 3])
        for number in range(count)
    }
    for key, body in bodies.items():
        client.put_object(Bucket=BUCKET, Key=key, Body=body)
    return bodies


@contextmanager
def steady_writes(client: S3Client, prefix: str) -> Iterator[dict[str, bytes]]:
    """Write until the block ends; give the bodies as they are acknowledged. None may fail."""
    written: dict[str, bytes] = {}
    enough = Event()

    def write() -> None:
        while not enough.wait(_WRITE_PAUSE_S):
            key, body = f"{prefix}-{len(written)}", os.urandom(20_000)
            client.put_object(Bucket=BUCKET, Key=key, Body=body)
            written[key] = body

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield written
        finally:
            enough.set()
            writer.result()


def await_objects(client: S3Client, bodies: Mapping[str, bytes]) -> None:
    """Return once a region has objects that were written to another one."""
    for key in bodies:
        client.get_waiter("object_exists").wait(
            Bucket=BUCKET, Key=key, WaiterConfig={"Delay": 1, "MaxAttempts": WAIT_S_MAX}
        )
    assert differing(client, bodies) == []


def differing(client: S3Client, bodies: Mapping[str, bytes]) -> list[str]:
    """The keys of the objects that have another body."""
    return [
        key
        for key, body in bodies.items()
        if client.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body
    ]


def _answers(client: S3Client) -> bool:
    try:
        return bool(client.list_buckets())
    except NoConnectionError:
        return False
