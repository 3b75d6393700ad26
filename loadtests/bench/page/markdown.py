"""Writes a benchmark's report into the generated blocks of the performance page and the README."""

import re
from dataclasses import dataclass

from loadtests.bench.machine import DIRTY, UNKNOWN
from loadtests.bench.page.sections import Section
from loadtests.bench.reporting.rendering import markdown_table
from loadtests.bench.reporting.results import Run, table_of
from loadtests.bench.rounds import TIMES
from rucket_platform.errors import PlatformError
from rucket_platform.reports.content import Table

OTHER_CORES_MAX = 0.15
HEADLINE_SECTION = "warp"
_HEADLINE_TEXT = (
    "These rates were measured with MinIO's warp, which shared {cores} cores with one server. A "
    "ratio above 1 means that Rucket was faster, and the parentheses hold its 95% confidence "
    "interval. The peers are {peers}."
)


class PageError(PlatformError):
    """A page lacks the markers of a generated block, or figures are unfit for publication."""


@dataclass(frozen=True, slots=True)
class SavedReport(Run):
    """The part of a JSON report that all sections share."""

    tables: list[Table]
    published: list[Table]
    method: str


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


def section_text(section: Section, report: SavedReport) -> str:
    """Return a section's tables, followed by the method, commit and machine that produced them."""
    machine = report.machine
    programs = "".join(f", {machine[name]}" for name in section.programs if name in machine)
    source = (
        f"`make bench-page ARGS=--only={section.name}` at commit {report.commit}, "
        f"{report.date[:10]}. {machine['cores']} {machine['cpu']} cores, {machine['memory']}, "
        f"{machine['filesystem'].split()[0]}, Python {machine['python']}{programs}."
    )
    return "\n\n".join([*map(markdown_table, report.published), report.method, source])


def headline_text(report: SavedReport) -> str:
    """Return the README's table, which compares each row with the fastest peer of that row.

    Raises:
        PageError: No peer was measured.
    """
    (table,) = report.published
    peers = [name.removeprefix(f"{TIMES} ") for name in table.columns if name.startswith(TIMES)]
    if not peers:
        raise PageError("the README's headline needs a peer. Install MinIO, Garage or SeaweedFS.")
    rows = []
    for cells in (dict(zip(table.columns, row, strict=True)) for row in table.rows):
        ratios = {peer: str(cells[f"{TIMES} {peer}"]) for peer in peers}
        _, fastest = min((float(ratio.split()[0]), peer) for peer, ratio in ratios.items())
        rows.append(
            {
                "Request": cells["Workload"],
                "Rucket, per second": cells["Requests/s"],
                "Fastest peer": fastest,
                "Rucket ÷ that peer": ratios[fastest],
            }
        )
    names = " and ".join(filter(None, (", ".join(peers[:-1]), peers[-1])))
    text = _HEADLINE_TEXT.format(cores=report.machine["cores"], peers=names)
    return f"{text}\n\n{markdown_table(table_of('', rows))}"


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
