"""A response announces that the connection ends if the request's body was not read."""

import http.client
from contextlib import closing

from tests.console.client import ConsoleClient
from tests.support.server import RucketProcess


def test_a_response_before_the_body_closes_the_connection(console_server: RucketProcess) -> None:
    address = console_server.config["console"]["bind"]
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("POST", "/no-such-page", headers={"content-length": "10"})
        response = connection.getresponse()
        assert (response.status, response.headers["connection"]) == (404, "close")


def test_other_responses_keep_the_connection(console: ConsoleClient) -> None:
    assert "connection" not in console.get("/buckets").headers
    assert "connection" not in console.post("/buckets", data={"name": "-"}).headers
