"""Workload files and flags, and the distributions that they select."""

import random
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from loadtests.distributions import zipf_index
from loadtests.errors import LoadTestError
from loadtests.workload import Workload
from loadtests.workload_file import load_workload

EXAMPLE = """objects = 10
popularity = "zipf:1.1"
bucket = "photos"
prefix = "scratch"
[sizes]
4KiB = 9
"1MB..1.5MiB" = 1
[mix]
get = 3
put = 1
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_flags_override_a_file(tmp_path, encoding):
    path = tmp_path / "photos.toml"
    path.write_text(EXAMPLE, encoding, newline="\r\n")
    assert load_workload(str(path), {"objects": "20"}) == Workload(
        sizes=(((4096, 4096), 9), ((1_000_000, 1_572_864), 1)),
        mix=(("get", 3), ("put", 1)),
        objects=20,
        popularity=1.1,
        bucket="photos",
        prefix="scratch/",
    )


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("objects", "# objcts\nobjcts", "line 2: objcts: unknown field"),
        ("= 10", "= 0", "line 1: objects: every operation"),
        ("= 10", "= true", "line 1: objects: expected a count"),
        ("zipf:1.1", "hot", "line 2: popularity: expected uniform"),
        ("photos", "s3://photos", "line 3: bucket"),
        ("scratch", "../up", "line 4: prefix"),
        ("4KiB", "4KiBs", "line 6: sizes.4KiBs: expected a size"),
        ("4KiB", "4.5KiB", "line 6: sizes.4: put a name that contains a dot in quotes"),
        ("1MB", "2MB", "line 7: .* smaller size first"),
        ("get = 3", "get = nan", "line 9: mix.get: expected a weight"),
        ("get = 3", "delete = 3", "line 9: mix.delete: the run would delete all"),
        ("put = 1", "objects = 1", "line 10: mix.objects: move this field"),
    ],
)
def test_an_error_names_the_line_and_the_field(tmp_path, old, new, message):
    path = tmp_path / "photos.toml"
    path.write_text(EXAMPLE.replace(old, new))
    with pytest.raises(LoadTestError, match=message):
        load_workload(str(path), {})


TOKENS = st.sampled_from("get put zipf : , = .. . 0 1 9 - e inf KiB GB /".split()) | st.text(
    max_size=1
)


@given(
    st.sampled_from("sizes mix objects popularity part_size bucket prefix".split()),
    st.lists(TOKENS, max_size=8).map("".join),
)
def test_any_flag_value_is_usable_or_rejected_by_name(field, text):
    try:
        assert load_workload("small", {field: text}).settings()
    except LoadTestError as error:
        assert str(error).startswith("--")  # noqa: PT017


@pytest.mark.parametrize("exponent", [0, 0.5, 1, 3])
def test_key_popularity_follows_zipfs_law(exponent):
    rng = random.Random(1)
    counts = Counter(zipf_index(rng, 5, exponent) for _ in range(10_000))
    weights = [rank**-exponent for rank in range(1, 6)]
    expected = {index: 10_000 * weight / sum(weights) for index, weight in enumerate(weights)}
    assert dict(counts) == pytest.approx(expected, abs=150)
