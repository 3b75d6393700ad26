"""Decides which reads with ``RWF_NOWAIT`` fail, because the kernel evicts pages unpredictably."""

import os


class PageCache:
    """Replaces the kernel's decision on every file system. `is_cold` is called for each read."""

    def __init__(self, monkeypatch):
        self.is_cold = lambda: False
        self._preadv = os.preadv
        monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)
        monkeypatch.setattr(os, "preadv", self._read)

    def _read(self, descriptor, buffers, offset, flags=0):
        if flags & os.RWF_NOWAIT and self.is_cold():
            raise BlockingIOError
        return self._preadv(descriptor, buffers, offset)
