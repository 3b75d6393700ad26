"""Checks what an uninstall would do to a release's volumes, according to the live objects.

Kubernetes deletes a volume claim if the StatefulSet owns it. That ownership follows the policy of
the live StatefulSet, which can differ from both the Pulumi state and Helm's record.
"""

from __future__ import annotations

import base64
import json
import logging
import re
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.invocation import command

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.substrates.pods import Pods

_logger = logging.getLogger(__name__)


class ReleaseVolumes:
    """The volume claims that a release has just before it is uninstalled.

    Args:
        values: The chart values of the last successful `up`.
    """

    def __init__(self, pods: Pods, values: Mapping[str, Any]) -> None:
        self._pods, self._values = pods, values
        self._name = str(values.get("fullnameOverride", pods.release))
        self._claims: dict[str, Any] = {
            item["metadata"]["name"]: item["metadata"]
            for item in self._get("persistentvolumeclaims").get("items", ())
            if self._belongs_to_release(item["metadata"])
        }

    def protect(self) -> None:
        """Ensure that the volumes survive the uninstall and can be read afterwards.

        Raises:
            SubstrateError: The StatefulSet or the Secret has drifted, which `up` repairs.
        """
        if not self._claims:
            return
        spec = self._get("statefulset", self._name).get("spec", {})
        if spec.get("persistentVolumeClaimRetentionPolicy", {}).get("whenDeleted") == "Delete":
            raise self._refusal(
                f"StatefulSet {self._name} was changed to `whenDeleted: Delete`, so its volumes "
                "would be erased"
            )
        if not self._has_secret():
            raise self._refusal(
                f"Secret {self._name} is missing or was changed, so the credentials for the kept "
                "volumes would be lost"
            )
        # Kubernetes does not apply a new policy to the claims of pods that no longer exist.
        for name, claim in self._claims.items():
            if self._is_owned(claim):
                owners = [one for one in claim["ownerReferences"] if not self._is_owner(one)]
                patch = {"metadata": {"ownerReferences": owners}}
                self._pods.kubectl(
                    "patch", f"pvc/{name}", "--type=merge", "--patch", json.dumps(patch)
                )

    def report_erasure(self) -> None:
        """Log the claims that Kubernetes deletes with the StatefulSet, and those that remain."""
        erased = sorted(name for name, claim in self._claims.items() if self._is_owned(claim))
        region, namespace = self._pods.release, self._pods.namespace
        if erased:
            _logger.warning(
                "Erased the volumes of region %s in namespace %s: %s.",
                *(region, namespace, ", ".join(erased)),
            )
        if kept := sorted(self._claims.keys() - erased):
            _logger.warning(
                "Did not erase these volumes of region %s in namespace %s, because the StatefulSet "
                "did not own them: %s. To erase them, delete the claims with kubectl.",
                *(region, namespace, ", ".join(kept)),
            )

    def _belongs_to_release(self, claim: Mapping[str, Any]) -> bool:
        existing_claim = (self._values.get("persistence") or {}).get("existingClaim")
        return "deletionTimestamp" not in claim and (
            claim.get("labels", {}).get("app.kubernetes.io/instance") == self._pods.release
            or claim["name"] == existing_claim
            or re.fullmatch(rf"data-{re.escape(self._name)}-\d+", claim["name"]) is not None
            or self._is_owned(claim)
        )

    def _is_owned(self, claim: Mapping[str, Any]) -> bool:
        return any(map(self._is_owner, claim.get("ownerReferences", ())))

    def _is_owner(self, reference: Mapping[str, Any]) -> bool:
        return bool(reference["kind"] == "StatefulSet" and reference["name"] == self._name)

    def _has_secret(self) -> bool:
        auth = self._values.get("auth") or {}
        if auth.get("existingSecret"):
            return True
        data = self._get("secret", self._name).get("data") or {}
        found = base64.b64decode(data.get("cluster_secret", ""))
        expected = auth.get("clusterSecret")
        return bool(data) and (not expected or found == expected.encode())

    def _get(self, *arguments: str) -> dict[str, Any]:
        text = self._pods.kubectl("get", *arguments, "--ignore-not-found", "--output=json")
        return dict(json.loads(text)) if text.strip() else {}

    def _refusal(self, problem: str) -> SubstrateError:
        return SubstrateError(
            f"{self._pods.title}: {problem}. No data was erased. Run `{command('up')}` with the "
            "region in the stack file to repair the release, and then repeat this command."
        )
