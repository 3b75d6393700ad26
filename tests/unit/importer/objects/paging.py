"""Splits the simulated source's listing into pages, with the faults of real and imagined stores."""

import random
from dataclasses import dataclass
from urllib.parse import quote_plus
from xml.sax.saxutils import escape


@dataclass
class PagingFaults:
    """Faults that give the same wrong pages whenever a listing is repeated.

    Attributes:
        plain_marker: The keys are encoded, but the marker is not, as in Ceph.
        no_version_marker: The response has no NextVersionIdMarker.
        ignores_version_marker: A page always starts after all versions of the marker's key.
        tree_order: A folder comes before the keys that sort just before it, as in SeaweedFS.
        skipped_count: The entries that are lost after each marker or token.
        skips_folder: A marker or token skips the rest of its folder.
        drops_last: A truncated page lacks the entry that its marker names.
    """

    plain_marker: bool = False
    no_version_marker: bool = False
    ignores_version_marker: bool = False
    tree_order: bool = False
    skipped_count: int = 0
    skips_folder: bool = False
    drops_last: bool = False

    @classmethod
    def from_seed(cls, seed):
        generator = random.Random(seed)
        names = generator.sample(sorted(cls.__dataclass_fields__), generator.choice([1, 1, 2]))
        return cls(**{name: generator.randint(1, 3) for name in names})


def page_of(listed, query, size, faults):
    """Returns the versions of a page, and the fields that follow them."""
    if faults.tree_order:
        listed = sorted(listed, key=lambda each: each.key.split("/"))
    key = query.get("key-marker") or query.get("start-after", "")
    names = [(each.key, each.id) for each in listed]
    version = None if faults.ignores_version_marker else query.get("version-id-marker")
    if "continuation-token" in query:
        start = int(query["continuation-token"])
        key, rest = listed[start - 1].key if start <= len(listed) else "", listed[start:]
    elif (key, version) in names:
        rest = listed[names.index((key, version)) + 1 :]
        if faults.tree_order:
            rest = [each for each in rest if each.key >= key]
    else:
        rest = [each for each in listed if each.key > key]
    if key:
        rest = rest[faults.skipped_count :]
        if faults.skips_folder and "/" in key:
            rest = [each for each in rest if not each.key.startswith(key.rpartition("/")[0] + "/")]
    page, fields = rest[:size], {"IsTruncated": len(rest) > size}
    if len(rest) > size > 0:
        last = page.pop() if faults.drops_last and size > 1 else page[-1]
        if "versions" not in query:
            fields["NextContinuationToken"] = listed.index(last) + 1
        else:
            fields["NextKeyMarker"] = (escape if faults.plain_marker else quote_plus)(last.key)
            if not faults.no_version_marker:
                fields["NextVersionIdMarker"] = last.id
    return page, fields
