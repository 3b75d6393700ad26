"""The result of a benchmark that fails if a figure exceeds its limit."""

from collections.abc import Sequence

from loadtests.bench.program import GATE_FAILED
from loadtests.bench.reporting.results import Result
from rucket_platform.reports.content import Table, Verdict


def gate_result(title: str, tables: Sequence[Table], limits: str) -> Result:
    """Fails if a table has a failed row, and names each such row by its first cell."""
    failed = [
        str(table.rows[number][0]) for table in tables for number in sorted(table.failed_rows)
    ]
    outcome = f"These rows failed: {'; '.join(failed)}." if failed else "All rows passed."
    verdict = Verdict(not failed, f"{limits} {outcome}")
    return Result(title, tables, verdict, exit_code=GATE_FAILED if failed else 0)
