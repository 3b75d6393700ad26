"""Gives uniform access to a deployment's records on this machine, on hosts and in Kubernetes.

A site is the location of one node, service or Helm release. All methods of a site raise
`SubstrateError` if the site cannot be reached.
"""

from __future__ import annotations

import base64
import json
import re
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.hosts.agent import layout, messages
from rucket_platform.hosts.connection import call
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.properties import is_unknown
from rucket_platform.substrates import site_files
from rucket_platform.substrates.pods import Pods

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.substrates.site_files import Claim, Finding, FoundMasterKeys, MasterKey
    from rucket_platform.topology import Host


@dataclass(frozen=True, slots=True)
class LocalSite:
    """The directories of a process or container on this machine."""

    directory: str
    data_dir: str | None = None

    @property
    def title(self) -> str:
        """The location, for messages."""
        return f"directory {self.data_dir or self.directory}"

    def inspect(self) -> Finding:
        """Describe what exists at the site."""
        with self._errors():
            return site_files.inspect(self.directory, self.data_dir)

    def write_claim(self, claim: Claim | None, expected: list[Claim]) -> None:
        """Record the owner, or remove the deployment's records if `claim` is None."""
        del expected  # The server's lock on its data directory decides between concurrent runs.
        with self._errors():
            site_files.write_claim(self.directory, self.data_dir, claim)

    def read_keys(self) -> dict[str, Any]:
        """Return the saved access keys."""
        with self._errors():
            return site_files.read_keys(self.directory)

    def write_keys(self, document: dict[str, Any]) -> None:
        """Save access keys."""
        with self._errors():
            site_files.write_keys(self.directory, document)

    def read_ledger(self) -> dict[str, Any]:
        """Return the stack's ledger."""
        with self._errors():
            return site_files.read_ledger(self.directory)

    def write_ledger(self, document: dict[str, Any]) -> None:
        """Save the stack's ledger."""
        with self._errors():
            site_files.write_ledger(self.directory, document)

    def read_master_keys(self) -> FoundMasterKeys:
        """Return the master keys."""
        with self._errors():
            return site_files.read_master_keys(self.directory)

    def write_master_keys(self, keys: list[MasterKey]) -> None:
        """Save master keys."""
        with self._errors():
            site_files.write_master_keys(self.directory, keys)

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise SubstrateError(f"cannot access {self.title}: {error}") from error


@dataclass(frozen=True, slots=True)
class HostSite:
    """The directories of a node or service on a host. See `LocalSite` for the methods."""

    host: Host
    directory: str
    data_dir: str | None = None
    node: messages.Owner | None = field(default=None, compare=False)

    @property
    def title(self) -> str:
        """The location, for messages."""
        return f"host {self.host.name} ({self.host.address})"

    def inspect(self) -> Finding:
        """Describe what exists at the site."""
        return call(self.host, messages.INSPECT_SITE, self._request)

    def write_claim(self, claim: Claim | None, expected: list[Claim]) -> None:
        """Replace the claims, unless they differ from `expected`."""
        request: messages.ClaimRequest = {**self._request, "claim": claim, "expected": expected}
        call(self.host, messages.WRITE_CLAIM, request)

    def read_keys(self) -> dict[str, Any]:
        """Return the saved access keys."""
        return call(self.host, messages.READ_KEYS, self._request)

    def write_keys(self, document: dict[str, Any]) -> None:
        """Save access keys."""
        request: messages.KeysRequest = {**self._request, "document": document}
        call(self.host, messages.WRITE_KEYS, request)

    def read_ledger(self) -> dict[str, Any]:
        """Return the stack's ledger."""
        return call(self.host, messages.READ_LEDGER, self._request)

    def write_ledger(self, document: dict[str, Any]) -> None:
        """Save the stack's ledger."""
        request: messages.KeysRequest = {**self._request, "document": document}
        call(self.host, messages.WRITE_LEDGER, request)

    def read_master_keys(self) -> FoundMasterKeys:
        """Return the master keys."""
        return call(self.host, messages.READ_MASTER_KEYS, self._request)

    def write_master_keys(self, keys: list[MasterKey]) -> None:
        """Save master keys."""
        request: messages.MasterKeysRequest = {**self._request, "keys": keys}
        call(self.host, messages.WRITE_MASTER_KEYS, request)

    @property
    def _request(self) -> messages.SiteRequest:
        return {"owner": self.node, "directory": self.directory, "data_dir": self.data_dir}


@dataclass(frozen=True, slots=True)
class KubernetesSite:
    """A Helm release. Its records are Secrets outside the release, so they outlive an uninstall.

    Attributes:
        existing_volume: The name of a PersistentVolumeClaim that the chart does not create.
        full_name: The name of the StatefulSet, if it differs from the name of the release.
    """

    pods: Pods
    existing_volume: str = ""
    full_name: str = ""

    @property
    def title(self) -> str:
        """The location, for messages."""
        return self.pods.title

    def inspect(self) -> Finding:
        """Describe what exists at the site."""
        found = site_files.empty_finding()
        content = self.read_secret(self._reserve_name).get("document")
        found["claims"] = [] if content is None else [site_files.parse_claim(content)]
        selector = f"--selector=app.kubernetes.io/instance={self.pods.release}"
        kinds = {
            item["kind"]
            for item in self._get("statefulsets,persistentvolumeclaims", selector).get("items", ())
            if "deletionTimestamp" not in item["metadata"]
        }
        found["is_installed"] = bool(kinds)
        found["has_data"] = "PersistentVolumeClaim" in kinds or self._has_unlabeled_volume()
        return found

    def _has_unlabeled_volume(self) -> bool:
        """Whether the operator has created a data volume, which lacks the chart's labels."""
        if self.existing_volume:
            return bool(self._get("persistentvolumeclaim", self.existing_volume))
        pattern = rf"data-{re.escape(self.full_name or self.pods.release)}-\d+"
        return any(
            re.fullmatch(pattern, item["metadata"]["name"])
            for item in self._get("persistentvolumeclaims").get("items", ())
            if "deletionTimestamp" not in item["metadata"]
        )

    def write_claim(self, claim: Claim | None, expected: list[Claim]) -> None:
        """Record the owner. Of two concurrent first claims, only one succeeds."""
        if claim is not None:
            self._write(self._reserve_name, claim, exists=bool(expected))
        if claim is None or (claim["status"] == "stopped" and not claim["expects_data"]):
            names = [self._keys_name] if claim else [self._keys_name, self._reserve_name]
            names.append(self._ledger_name)
            # The deployment never erases a volume that the operator has created.
            if claim is None or not self.inspect()["has_data"]:
                names.append(master_keys_secret(self.pods.release))
            self.pods.kubectl("delete", "secret", *names, "--ignore-not-found")

    def read_keys(self) -> dict[str, Any]:
        """Return the saved access keys."""
        return dict(json.loads(self.read_secret(self._keys_name).get("document", b"{}")))

    def write_keys(self, document: dict[str, Any]) -> None:
        """Save access keys."""
        self._write(self._keys_name, document, exists=bool(self.read_secret(self._keys_name)))

    def read_ledger(self) -> dict[str, Any]:
        """Return the stack's ledger."""
        with suppress(ValueError, TypeError):
            return dict(json.loads(self.read_secret(self._ledger_name).get("document", b"{}")))
        return {}

    def write_ledger(self, document: dict[str, Any]) -> None:
        """Save the stack's ledger. A Secret needs no permission that a deployment lacks."""
        self._write(self._ledger_name, document, exists=bool(self.read_secret(self._ledger_name)))

    def read_master_keys(self) -> FoundMasterKeys:
        """Return the master keys."""
        content = self.read_secret(master_keys_secret(self.pods.release)).get("document", b"")
        return {"saved": site_files.parse_master_keys(content), "configured": []}

    def write_master_keys(self, keys: list[MasterKey]) -> None:
        """Save master keys, together with the entries that the chart passes to the pods."""
        name, settings = master_keys_secret(self.pods.release), site_files.master_key_settings(keys)
        self._write(
            name,
            site_files.master_keys_document(keys),
            exists=bool(self.read_secret(name)),
            master_key=settings["master_key"],
            previous_keys=json.dumps(settings.get("previous_keys", [])),
        )

    def read_secret(self, name: str) -> dict[str, bytes]:
        """Return the data of a Secret in the release's namespace. Empty if it does not exist."""
        data = self._get("secret", name).get("data") or {}
        return {key: base64.b64decode(value) for key, value in data.items()}

    @property
    def _reserve_name(self) -> str:
        return f"{self.pods.release}.rucket-deployment"

    @property
    def _keys_name(self) -> str:
        return f"{self.pods.release}.rucket-access-keys"

    @property
    def _ledger_name(self) -> str:
        return f"{self.pods.release}.rucket-ledger"

    def _get(self, *arguments: str) -> dict[str, Any]:
        text = self.pods.kubectl("get", *arguments, "--ignore-not-found", "--output=json")
        return dict(json.loads(text)) if text.strip() else {}

    def _write(self, name: str, document: object, *, exists: bool, **entries: str) -> None:
        entries["document"] = json.dumps(document)
        data = {key: base64.b64encode(text.encode()).decode() for key, text in entries.items()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
        arguments = ("replace" if exists else "create", "--validate=false", "--filename=-")
        try:
            self.pods.kubectl(*arguments, text=json.dumps(secret))
        except SubstrateError as error:
            if f'namespaces "{self.pods.namespace}" not found' not in str(error):
                raise
            self._create_namespace()
            self.pods.kubectl(*arguments, text=json.dumps(secret))

    def _create_namespace(self) -> None:
        try:
            self.pods.kubectl("create", "namespace", self.pods.namespace)
        except SubstrateError as error:
            if "AlreadyExists" not in str(error):  # Another region may share the namespace.
                raise


Site = LocalSite | HostSite | KubernetesSite


def sites_of(region: RegionLayout) -> dict[str | None, Site]:
    """Return a region's sites by node name, without the hosts that a preview does not know yet.

    The key of a Helm release is None.
    """
    if region.namespace is not None:
        names = region.volumes.get("claim", ""), region.volumes.get("name", "")
        return {None: KubernetesSite(region.release.pods, *names)}
    if region.directory is not None:
        return {
            node: LocalSite(str(Path(region.directory, node)), region.data_dirs.get(node))
            for node in region.nodes
        }
    return {
        node: HostSite(
            host_of(host),
            str(layout.SETTINGS),
            region.data_dirs.get(node),
            {"stack": region.stack, "region": region.name, "node": node},
        )
        for node, host in (region.hosts or {}).items()
        if not is_unknown(host)
    }


def all_sites(regions: Iterable[RegionLayout]) -> list[Site]:
    """Return the sites of all the regions."""
    return [site for region in regions for site in sites_of(region).values()]


def master_keys_secret(release: str) -> str:
    """Return the name of the Secret with the generated master keys of a Helm release."""
    return f"{release}.rucket-master-keys"


def credentials_in_kubernetes(location: Mapping[str, Any]) -> dict[str, str]:
    """Return the credentials that an earlier deployment left in the chart's Secret, if any."""
    pods = Pods(location["release"], location["namespace"], location.get("context"))
    data = KubernetesSite(pods).read_secret(location["secret"])
    names = {
        "access_key": "access_key_id",
        "secret_key": "secret_access_key",
        "cluster_secret": "cluster_secret",
        "region_secret": "geo_secret",
    }
    return {name: data[key].decode() for key, name in names.items() if key in data}


def has_kept_volumes(location: Mapping[str, Any]) -> bool:
    """Whether an earlier deployment has left volumes with data next to the chart's Secret."""
    pods = Pods(location["release"], location["namespace"], location.get("context"))
    found = KubernetesSite(pods, full_name=location["secret"]).inspect()
    return found["has_data"] and any(claim["expects_data"] for claim in found["claims"])
