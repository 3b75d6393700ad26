"""`rucket:platform:Certificates`: the TLS certificates of a deployment's nodes.

Unless the user supplies a certificate, a private CA issues a certificate for each node. The CA's
key exists only in the stack's encrypted state, and each node receives only its own certificate and
key. Once half of a certificate's lifetime has passed, a refresh marks the certificate as due and
`up` issues a replacement. Nodes load the new certificate without a restart.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
lazy from rucket_platform.provider.regions.certificate_authority import (
    Identity,
    certificate_problem,
    create_ca,
    issue,
    needs_renewal,
    renew_ca,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

_GIVEN = ("given_certificate", "given_key", "given_authority")
_LOOPBACK = ("localhost", "127.0.0.1", "::1")


class CertificatesKind(ResourceKind):
    """Issues and renews the certificates of a deployment.

    The input `names` lists each node's DNS names and IP addresses, and `more_names` lists those
    that all nodes share. The output `issued` holds each node's certificate, under the same keys as
    `names`.
    """

    token = "rucket:platform:Certificates"
    secrets = frozenset({"given_key", "authority_key", "certificate_key"})
    inputs: Mapping[str, bool] = {
        "stack": True,
        "names": True,
        "more_names": False,
        **dict.fromkeys(_GIVEN, False),
    }
    desired: Mapping[str, Any] = {"renewal": "not due"}

    def check(self, inputs: Properties) -> dict[str, str]:
        """Verify that clients would accept a user-supplied certificate."""
        supplied = _supplied_identity(inputs)
        if supplied is None:
            return {}
        # The names of machines that do not exist yet are checked once they are known.
        known = [names for names in inputs["names"].values() if not is_unknown(names)]
        names = dict.fromkeys(name for names in known for name in names[:1])
        reason = certificate_problem(supplied, names)
        return {"given_certificate": reason} if reason else {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update all changed properties in place."""
        keys = ("names", "more_names", "renewal", *_GIVEN)
        return dict.fromkeys(changed(keys, state, inputs), Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. Certificates that have yet to be issued are unknown."""
        if _supplied_identity(inputs) is not None:
            return self._ensure(state, inputs)
        known = {key: state.get(key) or UNKNOWN for key in ("authority", "authority_key")}
        return {**inputs, **known, "issued": UNKNOWN}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Use the supplied certificate, or issue a certificate for each node."""
        return inputs["stack"], self._ensure({}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether any certificate is due for renewal."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Set `tls.certificate` and `tls.key` instead."
            )
        texts = []
        if state.get("authority_key") is not None:  # The user renews supplied certificates.
            issued = state["issued"].values()
            texts = [state["authority"], *(entry["certificate"] for entry in issued)]
        return ReadResult(
            {**state, "renewal": "due" if any(map(needs_renewal, texts)) else "not due"}, inputs
        )

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Issue any certificates that are missing or due for renewal, and keep the rest."""
        del resource_id
        return self._ensure(state, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource exists only in the state."""

    def _ensure(self, state: Properties, inputs: Properties) -> Properties:
        supplied = _supplied_identity(inputs)
        if supplied is not None:
            issued = dict.fromkeys(inputs["names"], _properties(supplied))
            return {**inputs, "authority": inputs.get("given_authority"), "issued": issued}
        ca, reusable = _ensure_ca(state, inputs["stack"]), _reusable_certificates(state, inputs)
        shared_names = [*(inputs.get("more_names") or ()), *_LOOPBACK]
        issued = {
            node: reusable.get(node) or _properties(issue(ca, [*names, *shared_names]))
            for node, names in inputs["names"].items()
        }
        return {
            **inputs,
            "authority": ca.certificate,
            "authority_key": ca.key,
            "issued": issued,
        }


def _supplied_identity(inputs: Properties) -> Identity | None:
    certificate, key = inputs.get("given_certificate"), inputs.get("given_key")
    return None if certificate is None or key is None else Identity(certificate, key)


def _ensure_ca(state: Properties, stack: str) -> Identity:
    if state.get("authority_key") is None:
        return create_ca(f"Rucket, stack {stack}")
    known = Identity(state["authority"], state["authority_key"])
    return renew_ca(known) if needs_renewal(known.certificate) else known


def _reusable_certificates(state: Properties, inputs: Properties) -> dict[str, dict[str, str]]:
    """Return the previously issued certificates that can be reused."""
    if state.get("authority_key") is None or changed(("more_names",), state, inputs):
        return {}
    return {
        node: entry
        for node, entry in state["issued"].items()
        if state["names"][node] == inputs["names"].get(node)
        and not needs_renewal(entry["certificate"])
    }


def _properties(identity: Identity) -> dict[str, str]:
    return {"certificate": identity.certificate, "certificate_key": identity.key}
