"""The token buckets that the gateways of a server, or of all nodes of a machine, inherit."""

from __future__ import annotations

import mmap
from functools import cache

from rucket.service.limits.token_buckets import SIZE_BYTES, TokenBuckets


@cache
def shared_token_buckets() -> TokenBuckets:
    """Returns the token buckets. A supervisor must call this before it forks.

    Pages use memory only after a limit has touched them.
    """
    return TokenBuckets(mmap.mmap(-1, SIZE_BYTES))
