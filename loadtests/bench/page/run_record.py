"""Stores benchmark results and a description of the machine in a report directory."""

import subprocess
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from loadtests.bench.machine import UNKNOWN, commit, describe_machine
from loadtests.bench.page.markdown import replace_block, table
from loadtests.bench.page.sections import SECTIONS, Section

RECORD_FILE = "run.json"
MACHINE_BLOCK = "machine"
NOT_MEASURED = "This section was not measured in this run."
VERSION_TIMEOUT_S = 30.0

_LABELS = {
    "cpu": "CPU",
    "cores": "Cores",
    "memory": "Memory",
    "kernel": "Linux",
    "filesystem": "File system",
    "python": "Python",
    "load before": "Load average before the run",
}
_VERSIONS = {
    "minio": ("MinIO", "--version"),
    "garage": ("Garage", "--version"),
    "baseline": ("Baseline Rucket", "version"),
}


class RunRecord(msgspec.Struct, frozen=True):
    """The description of a benchmark run, as shown on the performance page.

    Attributes:
        is_quick: Whether the run used the shortest settings, which make its figures meaningless.
    """

    facts: dict[str, str]
    is_quick: bool


def begin_run(
    report: Path, data_dir: Path, programs: Mapping[str, Path | None], *, is_quick: bool
) -> RunRecord:
    """Describe the machine, and discard the results of an earlier run in the same directory."""
    machine = describe_machine(data_dir)
    facts = {"Date": datetime.now(UTC).strftime("%Y-%m-%d"), "Commit": commit()}
    facts |= {label: machine[name] for name, label in _LABELS.items()}
    for name, (label, argument) in _VERSIONS.items():
        if (program := programs[name]) is not None:
            facts[label] = _version(program, argument)
    record = RunRecord(facts, is_quick)
    for section in SECTIONS:
        result_path(report, section).unlink(missing_ok=True)
    report.mkdir(parents=True, exist_ok=True)
    (report / RECORD_FILE).write_bytes(msgspec.json.encode(record))
    return record


def read_run(report: Path) -> RunRecord:
    """Read the run's description from a report directory.

    Raises:
        OSError: The directory contains no run.
    """
    return msgspec.json.decode((report / RECORD_FILE).read_bytes(), type=RunRecord)


def result_path(report: Path, section: Section) -> Path:
    """Return the path of a section's JSON report."""
    return report / section.name / section.result_file


def fill_page(page: str, record: RunRecord, report: Path) -> tuple[str, dict[str, str]]:
    """Replace all generated blocks, so that the page never mixes the figures of two runs.

    Returns:
        The new page, and an explanation for each section that has no results.

    Raises:
        MarkerError: The page lacks a block.
    """
    machine = table(("Run", ""), record.facts.items())
    if record.is_quick:
        machine += "\n\nThis was a quick run that only tests the setup. Do not rely on its figures."
    page = replace_block(page, MACHINE_BLOCK, machine)
    missing = {}
    for section in SECTIONS:
        try:
            content = section.render(result_path(report, section).read_bytes())
        except FileNotFoundError:
            content, missing[section.name] = NOT_MEASURED, "it has no results"
        except (ValueError, LookupError, TypeError, ArithmeticError, msgspec.DecodeError) as error:
            content, missing[section.name] = NOT_MEASURED, f"its results are invalid: {error!r}"
        page = replace_block(page, section.name, content)
    return page, missing


def _version(program: Path, argument: str) -> str:
    """Return the name and version that a program prints, without the trailing build details."""
    try:
        result = subprocess.run(
            [program, argument],
            capture_output=True,
            text=True,
            timeout=VERSION_TIMEOUT_S,
            check=True,
        )
    except (OSError, subprocess.SubprocessError):
        return UNKNOWN
    return result.stdout.partition("\n")[0].partition(" (")[0].partition(" [")[0]
