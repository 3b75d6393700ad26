"""Charging the directories of ZIP downloads to the memory budget."""

from types import SimpleNamespace

import pytest

from rucket.console.pages.objects import archives
from rucket.model.errors import SlowDown
from rucket.service.data.upload_memory import MemoryCharge, UploadMemory


async def test_a_large_zip_is_refused_before_it_starts_while_others_hold_the_memory(monkeypatch):
    async def survey(*_):
        return archives.OBJECTS_MAX, 0, []

    async def form():
        return {}

    monkeypatch.setattr(archives, "_survey", survey)
    monkeypatch.setattr(archives, "ObjectLocation", lambda _: SimpleNamespace(prefix=""))
    memory = UploadMemory()
    MemoryCharge(memory, "ann").add(memory.size_bytes_max * 3 // 4)

    with pytest.raises(SlowDown):
        await archives.download_folder(
            SimpleNamespace(form=form, memory=MemoryCharge(memory, "ann"))
        )
