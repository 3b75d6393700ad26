"""Decides which reads with ``RWF_NOWAIT`` fail, because the kernel evicts pages unpredictably."""

import os

from rucket.disk import page_cache


class PageCache:
    """Replaces the kernel's decision on every file system. `is_cold` is called for each read."""

    def __init__(self, monkeypatch):
        self.is_cold = lambda: False
        monkeypatch.setattr(page_cache, "read_if_cached", self._read)

    def _read(self, descriptor, buffer, offset):
        return not self.is_cold() and os.preadv(descriptor, (buffer,), offset) == len(buffer)
