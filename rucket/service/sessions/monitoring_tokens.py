"""The key and the limits of the sessions that a node can issue without a quorum.

The first ordinary session key must be committed, which is impossible during an outage. These
sessions therefore use a key that is derived from the sealing key. That key never rotates, so a
token that it protects is accepted only with `MONITORING_POLICY`.
"""

from __future__ import annotations

import hmac
import json
from typing import Final

from rucket.service.sessions.tokens import KEY_ID_SIZE_BYTES

MONITORING_KEY_ID: Final = "00" * KEY_ID_SIZE_BYTES
MONITORING_DURATION_S: Final = 15 * 60
MONITORING_ACTIONS: Final = ("admin:GetOverview", "admin:ListProblems", "admin:GetHistory")
MONITORING_POLICY: Final = json.dumps(
    {
        "Version": "2012-10-17",
        "Statement": [
            {"Effect": "Allow", "Action": MONITORING_ACTIONS, "Resource": "*"},
            {
                "Sid": "MonitoringOnly",
                "Effect": "Deny",
                "NotAction": MONITORING_ACTIONS,
                "Resource": "*",
            },
        ],
    }
).encode()


def monitoring_key(sealing_key: bytes) -> bytes:
    """Derives the key that encrypts the tokens of monitoring sessions."""
    return hmac.digest(sealing_key, b"monitoring sessions", "sha256")
