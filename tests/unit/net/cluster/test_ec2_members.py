"""Members by tags, from an API on this machine."""

from __future__ import annotations

import pytest

from rucket.config.tables.ec2 import Ec2Settings
from rucket.net.cluster.ec2_members import Ec2MemberFinder
from tests.support import ec2_server as mock
from tests.support.ec2_server import Ec2Server, Instance, ec2_server


@pytest.fixture
def api():
    """Three members and one other machine."""
    with ec2_server() as server:
        server.instances = [
            Instance(
                f"i-{number}",
                f"10.0.0.{number}",
                f"ip-10-0-0-{number}.eu-test-1.compute.internal",
                {"rucket": "store & more" if number < 4 else "", "Name": f"node-{number}"},
            )
            for number in (3, 1, 2, 4)
        ]
        yield server


def _find(api: Ec2Server, secret: str = mock.SECRET_KEY, **settings):
    said = {"url": api.url, "region": mock.REGION, "access_key": mock.ACCESS_KEY, **settings}
    ec2 = Ec2Settings(secret_key=secret, **said)
    return Ec2MemberFinder(ec2.build_query("rucket", "store & more")).find()


def test_instances_with_a_tag_are_members_by_their_host_names(api) -> None:
    """The question is signed as AWS's own library signs it."""
    found = _find(api)

    assert found.problems == ()
    assert found.members == {f"ip-10-0-0-{n}": (f"10.0.0.{n}", 9002) for n in (1, 2, 3)}


def test_a_tag_may_have_the_names_and_answers_may_come_in_pages(api) -> None:
    """Whoever takes the place of a lost instance then has its name."""
    api.page_size = 2

    found = _find(api, name_tag="Name", port=7000)

    assert found.members == {f"node-{n}": (f"10.0.0.{n}", 7000) for n in (1, 2, 3)}
    assert len(api.questions) == 2


def test_many_pages_are_followed(api) -> None:
    """EC2 applies filters after paging, so a few members can take many pages."""
    tags = api.instances[0].tags
    api.instances = [Instance(f"i-{n}", f"10.0.0.{n}", f"node-{n}", tags) for n in range(1, 16)]
    api.page_size = 1

    assert len(_find(api).members) == 15


def test_keys_that_are_refused_are_told_without_them(api) -> None:
    """With what the API says of it."""
    found = _find(api, secret="another secret")

    assert found.members == {}
    (trouble,) = found.problems
    assert "status 401: AWS was not able to validate" in trouble
    assert "another secret" not in trouble


@pytest.mark.parametrize(
    ("body", "trouble"),
    [
        (b"<html><body>log in</body></html>", "root element 'html'"),
        (b'{"instances": []}', "EC2 API sent an invalid response"),
        (b'<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>', "contains a DTD"),
        (b"<DescribeInstancesResponse><reservationSet>", "EC2 API sent an invalid response"),
        (b"<DescribeInstancesResponse/>", "no running instance has the tag rucket="),
        (
            b"<DescribeInstancesResponse><nextToken>1</nextToken></DescribeInstancesResponse>",
            "same pagination token (NextToken) twice",
        ),
        (b" " * (4 * 1024 * 1024 + 1), "sent a response of more than"),
    ],
)
def test_what_is_no_answer_is_trouble(api, body, trouble) -> None:
    """Nobody is found, and nothing is raised."""
    api.body = body

    found = _find(api)

    assert found.members == {}
    assert trouble in found.problems[0]


def test_instances_that_can_be_no_members_are_told(api) -> None:
    """The others are found."""
    api.instances[0].address = ""
    api.instances[1].tags["Name"] = "node-2"
    api.instances.append(Instance("i-5", "10.0.0.5", "", {**api.instances[2].tags, "Name": "x"}))

    found = _find(api, name_tag="Name")

    assert found.members == {"x": ("10.0.0.5", 9002)}
    assert found.problems == (
        "several instances have the name node-2",
        "the instance i-3 has no private address",
    )


def test_nobody_there_is_trouble() -> None:
    """At a port that was free a moment ago."""
    with ec2_server() as server:
        pass

    assert "did not respond: ConnectionRefusedError" in _find(server).problems[0]
