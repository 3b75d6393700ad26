"""A refused write is blamed only for a change of the state."""

import pytest

from rucket_platform.s3model.model.exchange import Call, Exchange, Response
from rucket_platform.s3model.model.refusals import Witness


def listing(ids):
    fields = {"Uploads": [{"Key": "k", "UploadId": one} for one in ids], "HTTPStatusCode": 200}
    return Exchange(Call("ListMultipartUploads", {}), Response(200, "", fields))


@pytest.mark.parametrize(("later", "is_blamed"), [("ba", False), ("abc", True), ("ac", True)])
def test_another_order_of_the_same_uploads_is_no_change(later, is_blamed):
    witness = Witness()
    witness.compare(listing("ab"))
    witness.note_write(Exchange(Call("CreateMultipartUpload", {}), Response(403)))

    witness.compare(after := listing(later))

    assert bool(after.differences) is is_blamed
