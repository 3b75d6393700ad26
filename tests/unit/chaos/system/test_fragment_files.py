"""A loss of fragments is found even if no scan runs while it lasts."""

from contextlib import closing

import pytest

from chaos.system.fragment_files import FragmentFiles
from tests.support.polling import wait_until


@pytest.fixture
def nodes(tmp_path):
    directories = [tmp_path / name for name in "abc"]
    for directory in directories:
        directory.mkdir()
    for directory in directories[:2]:
        (directory / "blob").touch()
    return directories


@pytest.fixture
def files(nodes):
    with closing(FragmentFiles(nodes, {"blob"})) as files:
        files.scan()
        yield files


def test_a_fragment_that_is_removed_before_its_copy_arrives_leaves_a_gap(nodes, files):
    (nodes[0] / "blob").unlink()
    removed_s, copy = nodes[0].stat().st_mtime, nodes[2] / "blob"
    wait_until(lambda: copy.touch() or copy.stat().st_ctime > removed_s + 0.1, "the copy is late")
    files.scan()

    gap = files.first_gap("blob", 2)

    assert gap.missing_count == 1
    assert gap.ended_s - gap.started_s > 0.05


def test_a_fragment_that_is_removed_after_its_copy_has_arrived_leaves_no_gap(nodes, files):
    (nodes[2] / "blob").touch()
    (nodes[0] / "blob").unlink()
    files.scan()
    assert files.first_gap("blob", 2) is None


def test_a_file_that_a_rename_replaces_leaves_no_gap(nodes, files):
    (nodes[0] / "new").touch()
    (nodes[0] / "new").rename(nodes[0] / "blob")
    files.scan()
    assert files.first_gap("blob", 2) is None
    assert files.file_count("blob") == 3
