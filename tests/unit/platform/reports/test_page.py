"""The page of a report."""

import random
import re

import pytest
from defusedxml import ElementTree

from rucket_platform.reports.content import (
    Band,
    Chart,
    Facts,
    Log,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.page import format_cell, html

HOSTILE = "<script>alert('x')</script>"


def report(*sections: Section) -> Report:
    return Report(
        "A run",
        Verdict(passed=False, sentence="2 of 3 hold"),
        Facts((("target", "here"),)),
        sections,
    )


def test_whatever_the_judged_server_said_is_text_and_never_markup() -> None:
    """Names, cells, logs and the names of series are escaped."""
    chart = Chart(HOSTILE, "s", "ms", (Series(HOSTILE, (1.0,), (2.0,)),), (Band(HOSTILE, 0, 1),))
    page = html(
        report(
            Section(
                HOSTILE,
                (
                    Text(HOSTILE),
                    Facts(((HOSTILE, HOSTILE),)),
                    Table(HOSTILE, (HOSTILE,), ((HOSTILE,),)),
                    Log(HOSTILE, HOSTILE),
                    chart,
                ),
            )
        )
    )
    assert HOSTILE not in page


def test_a_page_asks_nothing_of_the_network() -> None:
    """No element names a source or style elsewhere."""
    page = html(report(Section("Latency", (Chart("p99", "s", "ms", (Series("a", (1,), (2,)),)),))))
    assert "<script" not in page
    assert "<link" not in page


def test_a_page_without_charts_is_small_and_well_formed() -> None:
    table = Table("Operations", ("name", "count"), (("PUT", 12345), ("GET", None)), frozenset({1}))
    page = html(report(Section("What", (table, Text("a & b")))))
    assert len(page) < 10_000
    body = page[page.index("<main>") : page.index("</main>") + len("</main>")]
    rows = ElementTree.fromstring(body).findall(".//tbody/tr")
    assert [cell.text for cell in rows[0]] == ["PUT", "12,345"]
    assert [cell.text for cell in rows[1]] == ["GET", "\N{EN DASH}"]
    assert [row.get("class") for row in rows] == [None, "failed"]
    assert [row[1].get("class") for row in rows] == ["number", "number"], "in line with the others"


def test_each_of_many_bands_has_a_colour_of_its_own() -> None:
    """Their names stand in the legend alone, where they are told apart by nothing else."""
    bands = tuple(Band(name, at, at + 1) for at, name in enumerate("abcdefg"))
    page = html(report(Section("s", (Chart("c", "x", "y", (Series("a", (1,), (2,)),), bands),))))

    colours = re.findall(r'fill="(#\w+)"', page)
    assert len(colours) == len(set(colours)) == len(bands)


def figure(chart):
    page = html(report(Section("s", (chart,))))
    return ElementTree.fromstring(page[page.index("<figure>") : page.index("</figure>") + 9])


@pytest.mark.parametrize(
    ("style", "path"),
    [
        (SeriesStyle.LINE, "M0.0 100.0L25.0 50.0M100.0 0.0h0"),
        (SeriesStyle.STEPS, "M0.0 100.0H25.0V50.0M100.0 0.0h0"),
        (SeriesStyle.POINTS, "M0.0 100.0h0M25.0 50.0h0M100.0 0.0h0"),
    ],
)
def test_a_missing_value_leaves_a_gap(style, path):
    drawn = figure(Chart("c", "x", "y", (Series("a", (0, 1, 2, 4), (0, 5, None, 10), style),)))
    assert drawn.find(".//path").get("d") == path


def test_bars_have_their_labels_and_values():
    bars = Series("a", ("half", "all", "unknown"), (50.0, 100.0, None), SeriesStyle.BARS)
    drawn = figure(Chart("c", "", "%", (bars,))).find("div")
    assert "".join(drawn.itertext()).split() == [
        "half",
        "50",
        "all",
        "100",
        "unknown",
        "\N{EN DASH}",
    ]
    widths = [float(re.search(r"[\d.]+", bar.get("style"))[0]) for bar in drawn.iter("i")]
    assert widths == [widths[1] / 2, widths[1], 0]


@pytest.mark.parametrize("seed", range(100))
def test_any_values_stay_within_the_plot(seed):
    rng = random.Random(seed)
    pool = [0, *(rng.random() * 10.0 ** rng.randint(-4, 9) for _ in range(rng.randint(0, 4)))]
    xs = tuple(rng.choices(pool, k=rng.randint(0, 5)))
    series = Series("a", xs, tuple(rng.choices([*pool, None], k=len(xs))))
    scales = {"is_x_logarithmic": rng.random() < 0.5, "is_y_logarithmic": rng.random() < 0.5}
    drawn = figure(Chart("c", "x", "y", (series,), (Band("b", -1, 1e12),), **scales))
    for path in drawn.iter("path"):
        assert all(0 <= float(it) <= 100 for it in re.findall(r"[-\d.e]+", path.get("d")))
    assert 2 < len(drawn.findall(".//text")) < 35


def test_numbers_are_shown_with_the_digits_that_matter() -> None:
    """Large ones in groups of three, small ones with two digits."""
    values = (None, True, 1234567, 1234.5, 12.3456, 0.001234, 0.0, "as it is")
    assert [format_cell(value) for value in values] == [
        "\N{EN DASH}",
        "yes",
        "1,234,567",
        "1,234",
        "12.35",
        "0.0012",
        "0",
        "as it is",
    ]


def test_bands_are_named_once_in_the_legend() -> None:
    """Beside the bands, on a telephone, names would cover one another."""
    bands = (Band("cut", 1, 2), Band("cut", 3, 4), Band("killed", 5, 5))
    drawn = figure(Chart("c", "x", "y", (Series("a", (1, 6), (2, 3)),), bands))

    assert "".join(drawn.find("p").itertext()).split() == ["a", "cut", "killed"]
    assert len(drawn.findall(".//path[@class='band']")) == 3
