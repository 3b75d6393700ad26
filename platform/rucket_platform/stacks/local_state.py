"""Reads a stack's state from a local backend, without starting Pulumi.

Each run of the engine costs more than a whole read-only command should. This module understands
only the format that Rucket's private backend uses, and leaves everything else to the engine.
"""

from __future__ import annotations

import json
from base64 import b64decode
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.pbkdf2 import PBKDF2HMAC

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.stacks.workspace import Workspace

_CHECKPOINT_VERSION = 3
_SECRET = ("4dabf18193072939515e22adb298388d", "1b47061264138c4ac30d75fd1eb44270")
"""The entry with which Pulumi marks a secret."""
_KEY_BYTES = 32
_ITERATIONS = 1_000_000


def local_resources(workspace: Workspace) -> list[dict[str, Any]] | None:
    """Return the resources as `pulumi stack export --show-secrets` would.

    Returns None if the state is remote, has another format or cannot be decrypted. The engine then
    either reads the state or reports the problem.
    """
    if not workspace.has_local_state:
        return None
    try:
        document = json.loads(workspace.checkpoint.read_bytes())
        latest = document["checkpoint"]["latest"]
        provider = latest["secrets_providers"]
        if document["version"] != _CHECKPOINT_VERSION or provider["type"] != "passphrase":
            return None
        cipher = _cipher(workspace.passphrase_file.read_bytes().strip(), provider["state"]["salt"])
        return list(_revealed(latest.get("resources") or [], lambda text: _decrypt(cipher, text)))
    except OSError, ValueError, KeyError, TypeError, InvalidTag:
        return None


@lru_cache(maxsize=1)
def _cipher(passphrase: bytes, state: str) -> AESGCM:
    """Derive the key from `v1:SALT:MESSAGE`, whose encrypted message verifies the passphrase."""
    _, salt, message = state.split(":", 2)
    derivation = PBKDF2HMAC(SHA256(), _KEY_BYTES, b64decode(salt), _ITERATIONS)
    cipher = AESGCM(derivation.derive(passphrase))
    _decrypt(cipher, message)
    return cipher


def _decrypt(cipher: AESGCM, text: str) -> str:
    _, nonce, ciphertext = text.split(":")
    return cipher.decrypt(b64decode(nonce), b64decode(ciphertext), None).decode()


def _revealed(value: Any, decrypt: Callable[[str], str]) -> Any:
    if isinstance(value, list):
        return [_revealed(item, decrypt) for item in value]
    if not isinstance(value, dict):
        return value
    if _SECRET in value.items() and "ciphertext" in value:
        # A secret inside a secret is marked in the same way, but is not encrypted again.
        content = _revealed(json.loads(decrypt(value["ciphertext"])), str)
        return dict([_SECRET], plaintext=json.dumps(content))
    return {key: _revealed(item, decrypt) for key, item in value.items()}
