"""The OAuth encodings that the console and ``rucket login`` share."""

from __future__ import annotations

import base64
import hashlib
from urllib.parse import quote


def challenge_parameters(verifier: str) -> dict[str, str]:
    """Returns the PKCE parameters of an authorization request (RFC 7636, section 4.3)."""
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest())
    return {"code_challenge": challenge.rstrip(b"=").decode(), "code_challenge_method": "S256"}


def client_credentials(
    client_id: str, secret: str, *, uses_basic: bool
) -> tuple[dict[str, str], str]:
    """Returns the form fields and the Authorization header that identify a client.

    One of the two is always empty, because Okta rejects a request that has the client ID in both.
    Source: RFC 6749, section 2.3.1.
    """
    if not secret:
        return {"client_id": client_id}, ""
    if not uses_basic:
        return {"client_id": client_id, "client_secret": secret}, ""
    pair = f"{quote(client_id, safe='')}:{quote(secret, safe='')}"
    return {}, f"Basic {base64.b64encode(pair.encode()).decode()}"
