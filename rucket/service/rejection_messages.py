"""Rewords stored rejection messages before they are shown to a client.

The result of a command is stored in the index, including its message. Every release must produce
the same index from the same log, so the messages in `rucket.state` cannot change. To improve such a
message, add a replacement here.
"""

from __future__ import annotations

import re
from typing import Final

_REPLACEMENTS: Final = {
    r"^A cluster has had up to (\d+) nodes\.": (
        r"The cluster has reached the limit of \1 nodes, which includes removed nodes. "
        "Reuse the name of a removed node."
    ),
    r"^Without (\S+), (\d+) nodes would be left; a cluster needs": (
        r"Removing node \1 would leave \2 nodes, but a cluster needs"
    ),
    r"Add another one first\.$": "Add another node first.",
    r"; a node counts some seconds after its start\.$": (
        ". A new node takes a few seconds to join the cluster."
    ),
    r"^(\S+) is one of (\d+) voters, and no other node may become a voter\..*": (
        r"Node \1 is one of \2 voters, and no other node is eligible to replace it. "
        "Add a node with `rucket cluster add-node --voter` first."
    ),
    r"^A record is malformed, or its kind needs a newer cluster version\..*": (
        "The change is invalid, or the current cluster version does not support it. "
        "If an upgrade is in progress, finalize it and try again."
    ),
    r"^The policies of a user have at most (\d+) bytes together\.": (
        r"The total size of a user's policies must not exceed \1 bytes."
    ),
}


def client_message(stored: str) -> str:
    """Returns the text to show for a stored rejection message."""
    message = stored
    if message:  # Frequent rejections, such as failed preconditions, have no message.
        for pattern, replacement in _REPLACEMENTS.items():
            message = re.sub(pattern, replacement, message)
    return message
