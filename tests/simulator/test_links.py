"""The links that complete a transfer within one step of the simulator."""

import random

from rucket.net.cluster.link_client import UPLOAD_WINDOW_BYTES
from tests.simulator.links import InlineLink
from tests.unit.net.cluster.link_world import Store, blob_id


def test_a_chunk_that_exceeds_the_upload_window_is_transferred():
    store, body = Store(), random.Random(0).randbytes(2 * UPLOAD_WINDOW_BYTES + 1)

    assert InlineLink("peer", store, lambda: False).upload(blob_id(1), len(body), [[body]])
    assert store.blobs == {blob_id(1): body}
