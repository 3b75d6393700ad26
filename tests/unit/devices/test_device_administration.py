"""What is lost with a device, by the rows of the index."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from rucket.datadir.data_directory import DataDirectory
from rucket.devices.administration import DeviceAdministration
from rucket.disk.os_disk import OsDisk
from rucket.ports.index import Table
from rucket.state.inspection.row_contents import decode_row, extents_of
from rucket.store.index.sqlite_index import SqliteIndex
from tests.storage.bitrot.image import Image, make_image

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.ports.devices import LostObject


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Image:
    """A data directory with a row of every kind."""
    return make_image(tmp_path_factory.mktemp("image") / "data")


def _losses(data_dir: Path, rows_per_look: int) -> list[LostObject]:
    directory = DataDirectory(str(data_dir), OsDisk())
    devices = DeviceAdministration(directory, rows_per_look)
    found, after = [], ""
    while True:
        losses = devices.lost_objects(0, after)
        found += losses.objects
        after = losses.next
        if not after:
            return found


@pytest.mark.thorough
@pytest.mark.parametrize("rows_per_look", [1, 3, 2000])
def test_all_that_have_bytes_on_a_device_are_lost_with_it(
    image: Image, tmp_path: Path, rows_per_look: int
) -> None:
    """Objects, older versions and parts of uploads, each once, however many are looked at for one
    answer. Those whose bytes are in the index aren't.
    """
    image.write(tmp_path)

    lost = _losses(tmp_path, rows_per_look)

    named = [
        table
        for (table, key), (value, attachment) in image.rows.items()
        if table in {Table.OBJECTS, Table.OBJECT_VERSIONS, Table.PARTS}
        and extents_of(decode_row(table, key, value, attachment))
    ]
    assert len(lost) == len(set(lost)) == len(named)
    assert sum(bool(each.upload_id) for each in lost) == named.count(Table.PARTS) > 0
    assert any(each.version_id for each in lost) or Table.OBJECT_VERSIONS not in named
    assert all(each.bucket and each.key for each in lost if not each.upload_id)


@pytest.mark.parametrize("after", ["9:", "x:", "0:xyz"])
def test_a_place_that_was_never_given_is_refused(image: Image, tmp_path: Path, after: str) -> None:
    """It isn't guessed."""
    image.write(tmp_path)
    devices = DeviceAdministration(DataDirectory(str(tmp_path), OsDisk()))

    with pytest.raises(ValueError, match=r"."):
        devices.lost_objects(0, after)


def test_objects_that_move_behind_the_listing_are_not_omitted_silently(
    image: Image, tmp_path: Path
) -> None:
    image.write(tmp_path)
    directory = DataDirectory(str(tmp_path), OsDisk())
    devices = DeviceAdministration(directory, 1)
    pages = [devices.lost_objects(0, "")]
    with closing(SqliteIndex(directory.index, OsDisk())) as index, index.transaction() as rows:
        for key, *row in rows.scan_with_attachments(Table.OBJECTS, b"", 1000):
            rows.delete(Table.OBJECTS, key)
            rows.put(Table.OBJECTS, key[:8] + b"\1" + key[8:], *row)

    while pages[-1].next:
        pages.append(devices.lost_objects(0, pages[-1].next))

    assert [each.bucket for each in pages[-1].objects] == ["(unknown)"]
