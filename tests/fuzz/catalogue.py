"""Every decoder there is."""

from __future__ import annotations

from tests.fuzz.blob_link import BLOB_LINK
from tests.fuzz.chunked_transfer import CHUNKED_TRANSFER
from tests.fuzz.region_messages import REGION_MESSAGES
from tests.fuzz.requests_on_the_wire import REQUESTS_ON_THE_WIRE
from tests.fuzz.settings_files import SETTINGS_FILES
from tests.fuzz.stored_formats import STORED_FORMATS
from tests.fuzz.whole_requests import WHOLE_REQUESTS

_ALL = (
    *STORED_FORMATS,
    *REGION_MESSAGES,
    *BLOB_LINK,
    *REQUESTS_ON_THE_WIRE,
    *CHUNKED_TRANSFER,
    *WHOLE_REQUESTS,
    *SETTINGS_FILES,
)

DECODERS = {decoder.name: decoder for decoder in _ALL}
