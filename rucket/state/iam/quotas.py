"""The IAM quotas.

They are part of the state machine, so changing a quota requires a new cluster version.

Quotas per user, group, role and policy are AWS's defaults. Quotas per account are higher than
AWS's, because one account often serves a whole company.

Source: IAM User Guide, "IAM and AWS STS quotas".
"""

from __future__ import annotations

from typing import Final

from rucket.state.iam.kinds import RecordType
from rucket.state.iam.links import USER

PER_ACCOUNT_MAX: Final[dict[str, int]] = {
    USER: 1_000_000,
    RecordType.GROUP: 10_000,
    RecordType.ROLE: 10_000,
    RecordType.POLICY: 20_000,
    RecordType.OIDC_PROVIDER: 100,
}
ACCESS_KEYS_MAX: Final = 2
ATTACHED_POLICIES_MAX: Final = 10
GROUPS_PER_USER_MAX: Final = 10
TAGS_MAX: Final = 50
VERSIONS_MAX: Final = 5
CLIENT_IDS_MAX: Final = 100
THUMBPRINTS_MAX: Final = 5

INLINE_SIZE_MAX: Final[dict[str, int]] = {RecordType.GROUP: 5120, RecordType.ROLE: 10_240}
MANAGED_SIZE_MAX: Final = 6144
TRUST_SIZE_MAX: Final = 4096

_STORED_BYTES_PER_CHARACTER_MAX: Final = 8


def policy_size(document: bytes) -> int:
    """Returns a policy's size for quota checks. Whitespace is ignored unless it is excessive."""
    characters = len(document.translate(None, b" \t\r\n").decode(errors="replace"))
    return max(characters, len(document) // _STORED_BYTES_PER_CHARACTER_MAX)
