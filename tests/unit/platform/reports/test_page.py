"""The page of a report."""

import json
import re

from defusedxml import ElementTree

from rucket_platform.reports import charts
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
    assert "<script src" not in page
    assert "<link" not in page


def test_a_page_without_charts_is_small_and_well_formed() -> None:
    """Plotly comes only where something is drawn."""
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

    colours = re.findall(r'"fillcolor":"(#\w+)"', page[page.rindex("Plotly.newPlot") :])
    assert len(colours) == len(set(colours)) == len(bands)


def test_every_kind_of_drawing_is_drawn() -> None:
    """Each series of a chart is in the page's data, with its name and values."""
    series = tuple(
        Series(f"as {drawing}", (1.0, 2.0), (3.25, None), drawing) for drawing in SeriesStyle
    )
    page = html(report(Section("s", (Chart("c", "x", "y", series, (Band("cut", 1, 1),)),))))
    for drawing in SeriesStyle:
        assert f'"as {drawing}"' in page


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
    drawn = charts.render(Chart("c", "x", "y", (Series("a", (1, 6), (2, 3)),), bands))

    shapes = json.loads(re.findall(r'"shapes":(\[.*?\])', drawn)[0])

    assert [(s["name"], s["showlegend"]) for s in shapes] == [
        ("cut", True),
        ("cut", False),
        ("killed", True),
    ]
    assert '"annotations"' not in drawn
