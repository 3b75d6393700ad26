"""Writing the tables of the performance page, and the bodies that the benchmarks upload."""

import hashlib
from pathlib import Path
from types import SimpleNamespace

import pytest

from loadtests.bench.clients.distinct_bodies import BLOCK_BYTES, distinct_body
from loadtests.bench.page import __main__ as program
from loadtests.bench.page.__main__ import PAGE, main
from loadtests.bench.page.markdown import PageError, SavedReport, find_block, replace_block
from loadtests.bench.page.sections import PUBLISHED, SECTIONS, Section
from loadtests.bench.reporting.figures import Sample, summarize_samples
from loadtests.bench.reporting.throughput import throughput_result
from tests.support.paths import REPOSITORY

PAGE_TEXT = (REPOSITORY / PAGE).read_text()
BY_NAME = {section.name: section for section in SECTIONS}


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """A copy of the page, and benchmarks that finish at once. The disks benchmark fails."""
    state = SimpleNamespace(before=("abc", 0.0), during=("abc", 0.0), measured=[])
    machine = {"cores": "2", "cpu": "Z80", "memory": "1 GiB", "filesystem": "xfs", "python": "3"}
    machine |= {"minio": "minio 1", "garage": "garage 2"}
    samples = [
        Sample(store, f"16 clients {method} 1 KiB", 0, (0.1,) * count, 1, 1.0, 0.1, 1.0, None)
        for store, count in (("3 nodes", 2000), ("MinIO", 800))
        for method in ("PUT", "GET")
    ]
    tables = throughput_result("", *summarize_samples(samples)).published

    def measure(section, *_):
        state.measured.append(section.name)
        if section.name == "disks":
            raise PageError("injected")
        return SavedReport("", "2026-01-02", state.during[0], machine, state.during[1], [], tables)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(program, "commit", lambda: state.before[0])
    monkeypatch.setattr(program, "_busy_cores", lambda: state.before[1])
    monkeypatch.setattr(program, "_measure", measure)
    PAGE.parent.mkdir(parents=True)
    PAGE.write_text(PAGE_TEXT)
    program.README.write_text("<!-- generated: headline --><!-- end: headline -->")
    return state


def test_a_failed_section_does_not_lose_the_others(bench):
    assert main([]) == 1

    page = PAGE.read_text()
    assert page.count("| PUT 1 KiB | 2,000 | 100 | 500 | 2.50 (2.50..2.50) |") == len(PUBLISHED) - 1
    assert find_block(page, "disks")[1] == find_block(PAGE_TEXT, "disks")[1]
    bench.measured.clear()
    main(["--resume"])
    assert bench.measured == ["disks"]


@pytest.mark.usefixtures("bench")
def test_one_section_is_refreshed_with_its_command_and_commit():
    assert main(["--only=throughput"]) == 0

    page = PAGE.read_text()
    assert "`make bench-page ARGS=--only=throughput` at commit abc, 2026-01-02. 2 Z80" in page
    assert replace_block(page, "throughput", "") == replace_block(PAGE_TEXT, "throughput", "")
    assert "| Three nodes | PUT 1 KiB | 2,000/s | 2.50 |" in program.README.read_text()
    assert "| Three nodes | GET 1 KiB (cached) | 2,000/s | 2.50 |" in program.README.read_text()


@pytest.mark.usefixtures("bench")
def test_an_unpublished_section_prints_its_tables(capsys):
    assert main(["--only=scaling"]) == 0

    assert "| PUT 1 KiB | 2,000 |" in capsys.readouterr().out
    assert PAGE.read_text() == PAGE_TEXT


def test_the_page_lists_every_unpublished_section():
    assert {name for name in BY_NAME if f"`{name}`" not in PAGE_TEXT} <= set(PUBLISHED)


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
    assert main(["--only=single", "--quick"]) == 0
    assert PAGE.read_text() == PAGE_TEXT


def test_a_benchmark_without_a_report_fails_with_its_log(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(program, "SECTIONS", [Section("single", "no_such_benchmark", "", "")])
    (tmp_path / "page.md").write_text(PAGE_TEXT)

    assert main(["--quick", f"--page={tmp_path}/page.md", f"--report={tmp_path}"]) == 1
    assert "No module named no_such_benchmark" in capsys.readouterr().err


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
    assert "generated: single" in capsys.readouterr().err
    assert not (tmp_path / "report").exists()


def test_site_replication_is_left_out_without_the_minio_client() -> None:
    programs = {"minio": Path("/minio")}

    assert BY_NAME["regions"].program_arguments(programs) == []
    assert BY_NAME["single"].program_arguments(programs) == ["--minio", "/minio"]


@pytest.mark.parametrize("size_bytes", [16, 1024, BLOCK_BYTES, 3 * BLOCK_BYTES])
def test_no_two_bodies_share_a_block(size_bytes: int) -> None:
    bodies = [distinct_body(f"key/{number}", size_bytes) for number in range(3)]

    blocks = [
        body.data[start : start + BLOCK_BYTES]
        for body in bodies
        for start in range(0, size_bytes, BLOCK_BYTES)
    ]
    assert len(set(blocks)) == len(blocks)
    for body in bodies:
        assert (len(body.data), body.sha256) == (size_bytes, hashlib.sha256(body.data).hexdigest())
