"""Errors and caches release their memory without the cycle collector."""

import gc
import weakref

import pytest

from rucket.model.algorithms.cache_scale import CACHE_SCALE, CacheScale
from rucket.model.algorithms.method_cache import cache_method
from rucket.model.algorithms.weighted_cache import WeightedCache
from rucket.model.handled_errors import release_frames


@pytest.fixture(autouse=True)
def _without_collector():
    was_enabled = gc.isenabled()
    gc.disable()
    yield
    if was_enabled:
        gc.enable()


class _Transfer:
    def __init__(self):
        self.error = None
        self.cached = cache_method(self.create, 4)

    def create(self, size):
        return [0] * size

    def fail(self):
        self.error = OSError()
        raise self.error


def test_a_handled_error_frees_the_frames_of_its_causes():
    transfer = _Transfer()
    reference, wrapper = weakref.ref(transfer), ValueError()
    try:
        transfer.fail()
    except OSError as error:
        wrapper.__cause__, error.__context__ = error, wrapper
    del transfer
    assert reference() is not None

    release_frames(wrapper)

    assert reference() is None


def test_a_cached_method_does_not_keep_its_object():
    transfer = _Transfer()
    reference = weakref.ref(transfer)
    assert transfer.cached(3) is transfer.cached(3)

    del transfer

    assert reference() is None


def test_a_cache_that_was_created_during_the_imports_follows_the_scale():
    scale, calls = CacheScale(), []
    cache = scale.cache(calls.append, 20)

    scale.set_percent(10)
    for key in "abacb":
        cache.call(key)

    assert calls == list("abcb")


def test_a_weighted_cache_follows_the_scale(monkeypatch):
    cache = WeightedCache(200)
    monkeypatch.setattr(CACHE_SCALE, "_percent", 10)

    cache.put("light", 1, 10)
    cache.put("heavy", 2, 11)

    assert (cache.get("light"), cache.get("heavy")) == (1, None)
