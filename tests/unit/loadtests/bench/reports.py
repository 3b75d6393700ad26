"""Renders a benchmark's result, so that tests can read it."""

from contextlib import redirect_stdout
from io import StringIO

from loadtests.bench.reporting.rendering import print_result, write_report
from loadtests.bench.reporting.results import Run

RUN = Run("python -m loadtests.bench.warp", "2026-01-02 03:04 UTC", "abc1234", {"cores": "2"}, 0.25)


def render(result, folder, name):
    """Write the report, and return the terminal's lines with single spaces and plain dashes."""
    write_report(result, RUN, folder, name)
    with redirect_stdout(StringIO()) as output:
        print_result(result)
    text = output.getvalue().replace("\N{EN DASH}", "-")
    return [" ".join(line.split()) for line in text.splitlines()]
