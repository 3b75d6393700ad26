"""Writing the tables of the performance page, and the bodies that the benchmarks upload."""

import hashlib
import json
from dataclasses import asdict
from pathlib import Path

import pytest

from loadtests.bench.cluster.throughput import BASELINE, summarize_samples
from loadtests.bench.distinct_bodies import BLOCK_BYTES, distinct_body
from loadtests.bench.figures import Sample
from loadtests.bench.page.__main__ import PAGE, main
from loadtests.bench.page.markdown import MarkerError, replace_block
from loadtests.bench.page.run_record import NOT_MEASURED, RunRecord, fill_page, result_path
from loadtests.bench.page.sections import SECTIONS
from tests.support.paths import REPOSITORY

PAGE_TEXT = (REPOSITORY / PAGE).read_text()
BY_NAME = {section.name: section for section in SECTIONS}


def write_result(report: Path, section: str, text: str) -> None:
    path = result_path(report, BY_NAME[section])
    path.parent.mkdir(parents=True)
    path.write_text(text)


def throughput_result() -> str:
    samples = [
        Sample(store, "16 clients PUT 1 KiB", 0, (0.1,) * count, 1, 1.0, 0.1, 1.0, None)
        for store, count in (("3 nodes", 2000), (BASELINE, 1000))
    ]
    summaries, ratios = summarize_samples(samples, ["3 nodes", BASELINE])
    return json.dumps({"summaries": [*map(asdict, summaries)], "ratios": [*map(asdict, ratios)]})


def test_a_failed_section_does_not_lose_the_others(tmp_path: Path) -> None:
    write_result(tmp_path, "throughput", throughput_result())
    write_result(tmp_path, "scaling", '{"clusters": []}')
    earlier = replace_block(PAGE_TEXT, "failover", "figures of an earlier run")

    page, missing = fill_page(earlier, RunRecord({"CPU": "Z80"}, is_quick=False), tmp_path)

    assert "| CPU | Z80 |" in page
    assert "| 16 clients PUT 1 KiB | 2,000 | 100 | 100 | 500 | 2.00 | 0.50 |" in page
    assert "figures of an earlier run" not in page
    assert missing.keys() == BY_NAME.keys() - {"throughput"}
    assert page.count(NOT_MEASURED) == len(missing)


def test_only_the_text_between_the_markers_is_replaced() -> None:
    page = "a\n<!-- generated: x -->\nold\n<!-- end: x -->\nb"

    assert replace_block(page, "x", r"\1") == page.replace("old", "\n\\1\n")
    with pytest.raises(MarkerError, match="generated: y"):
        replace_block(page, "y", "")


def test_a_page_without_markers_is_rejected_before_anything_runs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "page.md").write_text("# Performance\n")

    assert main(["--page", str(tmp_path / "page.md"), "--report", str(tmp_path / "report")]) == 2
    assert "generated: machine" in capsys.readouterr().err
    assert not (tmp_path / "report").exists()


def test_site_replication_is_left_out_without_the_minio_client() -> None:
    programs = {"minio": Path("/minio"), "mc": None, "garage": None}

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
