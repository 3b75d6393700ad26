"""Writing the tables of the performance page and the README."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from loadtests.bench.page import __main__ as program
from loadtests.bench.page.__main__ import PAGE, main
from loadtests.bench.page.markdown import PageError, SavedReport, find_block, replace_block
from loadtests.bench.page.sections import SECTIONS, Section
from loadtests.bench.rounds import Round, requests_table
from tests.support.paths import REPOSITORY

PAGE_TEXT = (REPOSITORY / PAGE).read_text()
README_TEXT = (REPOSITORY / program.README).read_text()
BY_NAME = {section.name: section for section in SECTIONS}
RATES = {
    "PUT": {"Rucket": 2000, "MinIO": 800, "Garage": 100},
    "GET": {"Rucket": 3000, "MinIO": 200, "Garage": 4000},
}


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """A copy of the page, and benchmarks that finish at once. The disks benchmark fails."""
    state = SimpleNamespace(before=("abc", 0.0), during=("abc", 0.0), measured=[])
    machine = {"cores": "2", "cpu": "Z80", "memory": "1 GiB", "filesystem": "xfs", "python": "3"}
    machine |= {"minio": "minio 1", "garage": "garage 2"}
    rows = {
        name: {store: [Round(rate, 1, 1, 100)] * 6 for store, rate in rates.items()}
        for name, rates in RATES.items()
    }

    def measure(section, *_):
        state.measured.append(section.name)
        if section.name == "disks":
            raise PageError("injected")
        commit, cores = state.during
        tables = [requests_table(rows)]
        return SavedReport("", "2026-01-02", commit, machine, cores, [], tables, "The method.")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(program, "commit", lambda: state.before[0])
    monkeypatch.setattr(program, "_busy_cores", lambda: state.before[1])
    monkeypatch.setattr(program, "_measure", measure)
    PAGE.parent.mkdir(parents=True)
    PAGE.write_text(PAGE_TEXT)
    program.README.write_text(README_TEXT)
    return state


def test_a_failed_section_does_not_lose_the_others(bench):
    assert main([]) == 1

    page = PAGE.read_text()
    assert page.count("| PUT | 2,000 | 100 | 500 | 2.50 (2.50..2.50) |") == len(SECTIONS) - 1
    assert find_block(page, "disks")[1] == find_block(PAGE_TEXT, "disks")[1]
    bench.measured.clear()
    main(["--resume"])
    assert bench.measured == ["disks"]


@pytest.mark.usefixtures("bench")
def test_one_section_is_refreshed_with_its_command_and_commit():
    assert main(["--only=throughput"]) == 0

    page = PAGE.read_text()
    assert (
        "The method.\n\n`make bench-page ARGS=--only=throughput` at commit abc, 2026-01-02. 2 Z80"
        in page
    )
    assert replace_block(page, "throughput", "") == replace_block(PAGE_TEXT, "throughput", "")
    assert program.README.read_text() == README_TEXT


@pytest.mark.usefixtures("bench")
def test_the_headline_shows_the_fastest_peer_of_each_row():
    assert main(["--only=warp"]) == 0

    headline = find_block(program.README.read_text(), "headline")[1]
    assert "The peers are MinIO and Garage." in headline
    assert "| PUT | 2,000 | MinIO | 2.50 (2.50..2.50) |" in headline
    assert "| GET | 3,000 | Garage | 0.75 (0.75..0.75) |" in headline


def test_too_few_rounds_for_an_interval_are_not_published(bench, capsys):
    assert main(["--rounds=5"]) == 2
    assert "--rounds 6 or more" in capsys.readouterr().err
    assert bench.measured == []


@pytest.mark.usefixtures("bench")
@pytest.mark.parametrize(
    ("name", "peers"), [("single", ", minio 1, garage 2"), ("random-reads", ", garage 2")]
)
def test_a_section_names_only_the_stores_that_it_compares(name, peers):
    assert main([f"--only={name}"]) == 0

    assert find_block(PAGE.read_text(), name)[1].strip().endswith(f"Python 3{peers}.")


@pytest.mark.parametrize("moment", ["before", "during"])
@pytest.mark.parametrize(
    ("state", "message"), [(("abc-dirty", 0.0), "uncommitted"), (("abc", 0.5), "used 0.50 cores")]
)
def test_uncommitted_code_and_busy_machines_are_refused(bench, moment, state, message, capsys):
    setattr(bench, moment, state)

    assert main(["--only=single"]) != 0
    assert message in capsys.readouterr().err
    assert bool(bench.measured) == (moment == "during")
    assert main(["--only=warp", "--quick"]) == 0
    assert (PAGE.read_text(), program.README.read_text()) == (PAGE_TEXT, README_TEXT)


def test_a_benchmark_without_a_report_fails_with_its_log(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(program, "SECTIONS", [Section("single", "no_such_benchmark", ())])
    (tmp_path / "page.md").write_text(PAGE_TEXT)

    assert main(["--quick", f"--page={tmp_path}/page.md", f"--report={tmp_path}"]) == 1
    assert "No module named loadtests.bench.no_such_benchmark" in capsys.readouterr().err


def test_only_the_text_between_the_markers_is_replaced() -> None:
    page = "a\n<!-- generated: x -->\nold\n<!-- end: x -->\nb"

    assert replace_block(page, "x", r"\1") == page.replace("old", "\n\\1\n")
    with pytest.raises(PageError, match="generated: y"):
        replace_block(page, "y", "")


def test_a_page_without_markers_is_rejected_before_anything_runs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "page.md").write_text("# Performance\n")

    assert main(["--page", str(tmp_path / "page.md"), "--report", str(tmp_path / "report")]) == 2
    assert "generated: warp" in capsys.readouterr().err
    assert not (tmp_path / "report").exists()


def test_a_section_gets_only_the_programs_and_options_that_it_accepts() -> None:
    programs = {name: Path(f"/{name}") for name in ("minio", "weed", "baseline")}

    assert BY_NAME["sdk"].arguments(programs, 8, 2.0, is_quick=False) == [
        *("-m", "loadtests.bench.sdk", "--rounds=8", "--minio=/minio", "--baseline=/baseline")
    ]
    assert "--seconds=2.0" in BY_NAME["single"].arguments(programs, 8, 2.0, is_quick=False)


def test_large_objects_get_longer_turns_unless_the_user_chooses():
    disks = BY_NAME["disks"]

    assert "--seconds=5.0" in disks.arguments({}, None, None, is_quick=False)
    assert "--seconds=2.0" in disks.arguments({}, None, 2.0, is_quick=False)
    assert "--seconds=0.2" in disks.arguments({}, None, None, is_quick=True)
