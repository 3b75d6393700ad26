"""Writes a benchmark's report into the generated blocks of the performance page and the README."""

import re
from dataclasses import dataclass

from loadtests.bench.machine import DIRTY, UNKNOWN
from loadtests.bench.page.sections import PUBLISHED, SECTIONS
from loadtests.bench.reporting.rendering import markdown_table
from loadtests.bench.reporting.results import Run, table_of
from loadtests.bench.reporting.throughput import TIMES
from rucket_platform.errors import PlatformError
from rucket_platform.reports.content import Table

OTHER_CORES_MAX = 0.15
HEADLINES = (
    ("single", "Single server", ("PUT 1 KiB", "PUT 1 MiB", "GET 1 KiB")),
    ("random-reads", "Single server", ("random GET",)),
    ("throughput", "Three nodes", ("PUT 1 KiB", "PUT 1 MiB", "GET 1 KiB")),
    ("disks", "One machine, four disks", ("4 clients",)),
)
"""The README repeats the rows that start with these texts, from each section's first table."""

_REPEATED_READ = re.compile(r"^(\| (?:\d+ clients )?GET \d+ \w+)", re.MULTILINE)


class PageError(PlatformError):
    """A page lacks the markers of a generated block, or figures are unfit for publication."""


@dataclass(frozen=True, slots=True)
class SavedReport(Run):
    """The part of a JSON report that all benchmarks share."""

    tables: list[Table]
    published: list[Table]


def require_publishable(commit: str, other_cores: float) -> None:
    """Refuse figures from uncommitted code or a busy machine.

    Raises:
        PageError: The figures must not be published.
    """
    if commit.endswith(DIRTY) or commit == UNKNOWN:
        raise PageError(
            f"the code is uncommitted, or changed during the run ({commit}). Commit the files that "
            "`git status` lists, or test the setup with --quick."
        )
    if other_cores > OTHER_CORES_MAX:
        raise PageError(
            f"the machine is busy: other programs used {other_cores:.2f} cores, and the limit is "
            f"{OTHER_CORES_MAX}. Stop these programs, or test the setup with --quick."
        )


def section_text(name: str, report: SavedReport) -> str:
    """Return a section's tables, followed by the command, commit and machine that produced them."""
    machine = report.machine
    # A report also lists the stores that its benchmark found on the PATH but did not start.
    programs = next((each.programs for each in SECTIONS if each.name == name), ())
    stores = (store for store in ("minio", "garage") if store in programs and store in machine)
    peers = "".join(f", {machine[store]}" for store in stores)
    source = (
        f"`make bench-page ARGS=--only={name}` at commit {report.commit}, {report.date[:10]}. "
        f"{machine['cores']} {machine['cpu']} cores, {machine['memory']}, "
        f"{machine['filesystem'].split()[0]}, Python {machine['python']}{peers}."
    )
    text = "\n\n".join([*map(markdown_table, report.published), source])
    return _REPEATED_READ.sub(r"\1 (cached)", text) if name in PUBLISHED else text


def headline_text(page: str) -> str:
    """Return the README's table, which repeats a few rows of the performance page."""
    rows, ratios = [], (f"{TIMES} MinIO", f"{TIMES} Garage")
    for name, deployment, workloads in HEADLINES:
        first_table = find_block(page, name)[1].strip().partition("\n\n")[0]
        lines = [line.strip("| ").split(" | ") for line in first_table.splitlines()]
        for cells in (cells for cells in lines if cells[0].startswith(workloads)):
            row = dict(zip(lines[0], cells, strict=True))
            rows.append(
                {
                    "Deployment": deployment,
                    "Request": cells[0].rpartition(" clients ")[2].removesuffix(", MiB/s"),
                    "Rate": f"{cells[1]}/s" if "Requests/s" in row else f"{cells[1]} MiB/s",
                    **{each: row.get(each, "").partition(" ")[0] or None for each in ratios},
                }
            )
    return markdown_table(table_of("", rows))


def find_block(page: str, name: str) -> re.Match[str]:
    """Find the block `name`. The first group is the text between its markers.

    Raises:
        PageError: The page does not have exactly one such block.
    """
    begin, end = f"<!-- generated: {name} -->", f"<!-- end: {name} -->"
    found = list(re.finditer(f"{begin}(.*?){end}", page, re.DOTALL))
    if len(found) != 1:
        raise PageError(
            f"the page must contain the markers {begin} and {end} exactly once, in that order"
        )
    return found[0]


def replace_block(page: str, name: str, content: str) -> str:
    """Return the page with new content between the markers of the block `name`."""
    start, end = find_block(page, name).span(1)
    return f"{page[:start]}\n\n{content}\n\n{page[end:]}"
