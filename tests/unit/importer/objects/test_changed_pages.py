"""The last pass lists only the changed part of Rucket's bucket again."""

import random

import pytest

from rucket.service.imports import listing


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch):
    monkeypatch.setattr(listing, "VERSIONS_PER_PAGE", 3)


async def test_one_new_key_costs_one_more_page(stores):
    for number in range(15):
        stores.source.put(f"{number:02}")
    await stores.run()
    stores.source.put("06x")
    targets = []
    stores.after_request = targets.append

    assert (await stores.run(finishes=True)).confirmed == 16
    assert sum("import-versions" in each for each in targets) == 5 + 1


@pytest.mark.parametrize("seed", range(4))
async def test_changes_across_page_boundaries_are_confirmed(stores, seed):
    generator, source = random.Random(seed), stores.source
    for key in generator.choices("bcde", k=14):
        source.put(key)
    await stores.run()
    for version in generator.sample(source.versions, 4):
        source.versions.remove(version)
    for key in generator.choices("abcdef", k=4):
        source.put(key)
    report = await stores.run(finishes=True)

    assert (report.error, report.confirmed) == ("", 14)


async def test_a_version_that_rucket_has_not_stored_is_noticed(stores):
    stores.source.put("a")
    await stores.run()
    stores.source.put("b")
    stores.source.put("c")
    handle = stores._handle

    async def lose_changes(method, target, headers, body):
        if "import-changes" in target:
            return 200, {}, b'[{"status": "changed"}, {"status": "changed"}]'
        return await handle(method, target, headers, body)

    stores._handle = lose_changes

    assert "final comparison found 1 equal" in (await stores.run(finishes=True)).error
