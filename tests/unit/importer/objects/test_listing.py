"""Parsing and sorting of the source's listings."""

import random
from contextlib import suppress

import pytest

from rucket.importer.objects.inventory import open_inventory
from rucket.importer.objects.listing import Listed, parse_page
from rucket.importer.objects.views import View
from rucket.model.errors import S3Error
from rucket.wire.s3_client.paging import IncompleteListingError
from tests.unit.importer.objects.stores import xml

_ROOT = "ListBucketResult"
_ENTRY = xml("Contents", Key="a+b%2B", Size=12, LastModified="2020-01-01T00:00:00.123Z")


def _parse(text):
    return parse_page(text.encode(), _ROOT)


@pytest.mark.parametrize(("encoding", "key"), [("url", "a b+"), ("", "a+b%2B")])
def test_keys_are_decoded_only_if_the_store_has_encoded_them(encoding, key):
    page = _parse(xml(_ROOT, _ENTRY, EncodingType=encoding, IsTruncated="true"))

    assert page.entries == [Listed(key, "null", 1_577_836_800_123, size_bytes=12)]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_page_with_a_document_type_is_rejected(encoding):
    with pytest.raises(S3Error):
        parse_page(f'<!DOCTYPE a [<!ENTITY b "c">]>{xml(_ROOT, _ENTRY)}'.encode(encoding), _ROOT)


def test_a_damaged_page_is_rejected_or_has_valid_entries():
    generator, text = random.Random(1), xml(_ROOT, _ENTRY, EncodingType="url")
    for _ in range(3000):
        start = generator.randrange(len(text))
        junk = generator.choice(["", "-", "9" * 30, "%FF", "%00", "<a/>", "é"])
        with suppress(S3Error, IncompleteListingError):
            for entry in _parse(
                text[:start] + junk + text[start + generator.randrange(7) :]
            ).entries:
                assert entry.key.encode()
                assert 0 <= entry.size_bytes < 2**63


def test_a_key_with_many_versions_of_one_date_keeps_their_order():
    listed = [Listed("key", str(number), 5000, number == 0) for number in range(2500)]
    with open_inventory() as inventory:
        assert [inventory.views.add(View.FIRST, each) for each in (listed[:1500], listed)] == [
            1500,
            1000,
        ]
        pairs = list(inventory.pairs(10_000))

    assert [each.listed for each in pairs] == listed[::-1]
    assert [each.order for each in pairs] == sorted({each.order for each in pairs})
