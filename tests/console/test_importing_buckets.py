"""A bucket that an import blocks is marked, and is a problem until the import ends."""

from tests.console.client import ConsoleClient, text_of
from tests.console.servers import client_of, console_url, running_server
from tests.support.object_import import control_body
from tests.support.polling import wait_until
from tests.support.raw_http import RawClient
from tests.support.server import ROOT

_METRIC = 'rucket_bucket_import_running{bucket="old"} 1'


def test_a_blocked_bucket_is_marked_until_its_import_ends(tmp_path):
    with (
        running_server(tmp_path) as server,
        RawClient(server.endpoint, server.region, ROOT) as raw,
        ConsoleClient(console_url(server)) as console,
    ):
        client_of(server, "s3").create_bucket(Bucket="old")
        console.sign_in()
        for action, is_blocked in (("begin", True), ("abandon", False)):
            response = raw.request("POST", "/old?x-rucket-import=", body=control_body(action))
            assert response.status == 200

            objects = console.get("/buckets/old/objects")
            assert ("Import blocks writes" in text_of(console.get("/buckets"))) == is_blocked
            assert ("An import blocks writes" in text_of(objects)) == is_blocked
            assert ('data-pick="pick-files"' in objects.text) != is_blocked
            wait_until(lambda it=is_blocked: (_METRIC in server.metrics()) == it, "the metric")
