"""The names of role sessions."""

from __future__ import annotations

import hashlib
import re
import unicodedata
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

_LENGTH_MAX: Final = 64
_DIGEST_LENGTH: Final = 12
_CHARACTER: Final = r"[A-Za-z0-9_+=,.@-]"

SESSION_NAME: Final = re.compile(f"{_CHARACTER}{{2,{_LENGTH_MAX}}}")


def session_name_of(claims: Mapping[str, object]) -> str:
    """Derives a valid RoleSessionName from the claims of any ID token.

    If characters must be replaced, a digest of the subject is appended. Otherwise, two people whose
    names differ only in an accent would get the same ARN.
    """
    subject = str(claims.get("sub", ""))
    name = str(claims.get("preferred_username") or claims.get("email") or subject)[:_LENGTH_MAX]
    if SESSION_NAME.fullmatch(name):
        return name
    decomposed = unicodedata.normalize("NFKD", name)
    unaccented = "".join(each for each in decomposed if not unicodedata.combining(each))
    readable = "-".join(re.findall(f"{_CHARACTER}+", unaccented)) or "user"
    digest = hashlib.sha256(subject.encode(errors="replace")).hexdigest()[:_DIGEST_LENGTH]
    return f"{readable[: _LENGTH_MAX - _DIGEST_LENGTH - 1]}-{digest}"
