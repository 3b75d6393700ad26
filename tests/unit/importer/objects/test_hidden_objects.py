"""An import from MinIO finishes only after the operator has checked for hidden objects."""

import random
from contextlib import suppress

import pytest

from rucket.importer.objects.hidden_objects import parse_hidden_keys
from rucket.model.errors import ConfigurationError, OperatingError


async def test_an_import_from_minio_does_not_finish_without_the_list(stores):
    stores.source.is_minio = True

    report = await stores.run(finishes=True, accepts_missing=True)

    assert not report.finished
    assert "--hidden-objects" in report.error
    assert (await stores.run(finishes=True, hidden_keys={})).finished


def test_the_lists_of_several_drives_are_merged():
    lines = ["one/a/b/", "two/a/b c__XLDIR__/", "", "one/a/b/"]

    assert parse_hidden_keys(lines) == {"one": ["a/b"], "two": ["a/b c/"]}


@pytest.mark.parametrize("line", ["one", "one/", "/data/one/a/b/", "./one/a/b/", "one/a/xl.meta"])
def test_a_line_in_another_form_is_refused(line):
    with pytest.raises(ConfigurationError, match="BUCKET/KEY/"):
        parse_hidden_keys([line])


def test_a_random_line_is_refused_or_yields_one_key():
    generator = random.Random(1)
    for _ in range(500):
        line = "".join(generator.choices(["a", "/", ".", " ", "__XLDIR__"], k=5))
        with suppress(ConfigurationError):
            ((bucket, (key,)),) = parse_hidden_keys([line]).items()
            assert bucket
            assert key


async def test_a_list_from_the_wrong_directory_does_not_finish_the_import(stores):
    stores.source.is_minio = True

    with pytest.raises(OperatingError, match="top directory"):
        await stores.run(finishes=True, hidden_keys=parse_hidden_keys(["disk1/data/a/b/"]))

    other_bucket = parse_hidden_keys(["other/data/b/"])
    assert (await stores.run(finishes=True, hidden_keys=other_bucket)).finished
