"""A transfer between regions keeps the piece size with which it began."""

import pytest

from rucket.model.messages.region_messages import PIECE_SIZE_BYTES_MAX, UploadRequest
from rucket.service.geo.receiving.incoming import upload_name
from rucket.service.geo.receiving.uploads import open_upload, store_piece
from rucket.state.commands import JoinRegions
from tests.unit.state.applied_log import metadata

MIB = 1024 * 1024
NAME = upload_name(metadata())


async def _joined(sites, **options):
    site = await sites.add(**options)
    await site.commit(JoinRegions, site.gateway.settings.region)
    return site


async def _open(site, piece_size_bytes):
    return await open_upload(site.gateway, UploadRequest(NAME, metadata(), "eu", piece_size_bytes))


async def test_a_sender_resumes_with_the_first_piece_size(sites):
    site = await _joined(sites)
    first = await _open(site, MIB)
    assert await store_piece(site.gateway, NAME, first.upload_id, 2, b"piece")
    resumed = await _open(site, 4 * MIB)
    assert (resumed.upload_id, resumed.piece_size_bytes) == (first.upload_id, MIB)
    assert resumed.numbers == (2,)


async def test_an_earlier_release_never_resumes_a_transfer_with_other_pieces(sites):
    site = await _joined(sites)
    first, fixed = await _open(site, MIB), await _open(site, 0)
    assert fixed.upload_id != first.upload_id
    assert fixed.piece_size_bytes == 0


async def test_a_transfer_of_an_earlier_release_is_resumed_with_the_fixed_size(sites):
    site = await _joined(sites)
    first = await _open(site, 0)
    assert await _open(site, MIB) == first


@pytest.mark.parametrize("size_bytes", [-1, PIECE_SIZE_BYTES_MAX + 1])
async def test_the_fixed_size_applies_if_a_proposal_is_not_supported(sites, size_bytes):
    site = await _joined(sites)
    assert (await _open(site, size_bytes)).piece_size_bytes == 0
