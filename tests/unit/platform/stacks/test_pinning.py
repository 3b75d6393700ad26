"""`rucketctl pin` and the status report what each load balancer has done."""

import pytest

from rucket_platform.clients import front_control
from rucket_platform.clients.front_control import PinRequest, Routing
from rucket_platform.errors import StackError
from rucket_platform.hosts.agent import layout, services
from rucket_platform.provider.services.endpoint import LoadBalancers, load_balancer_plan
from rucket_platform.stacks.pinning import endpoint_lines, pin_endpoints
from rucket_platform.stacks.status import EndpointView
from rucket_platform.substrates.substrate import NodeStatus
from tests.unit.platform.hosts.front_inputs import inputs

_PLAN = load_balancer_plan(inputs(regions=["eu=http://a", "us=http://b"]))
_IN_EU = EndpointView("http://a", NodeStatus.RUNNING, _PLAN, Routing("eu"))
_MOVED = Routing("us", "us", pause_s=0.52)


class _Answering:
    def __init__(self, answer):
        self.routing = lambda *_: answer


def test_the_status_shows_the_region_the_reason_and_a_disagreement():
    waiting = Routing("us", "eu", "region eu has not caught up")
    other = EndpointView("http://b", NodeStatus.RUNNING, _PLAN, waiting)

    text = "\n".join(endpoint_lines("prod", [_IN_EU, other]))

    assert "clients use region us (pinned to eu)\n  waiting to move them: region eu has" in text
    assert "use different regions" in text
    assert "different" not in "".join(endpoint_lines("prod", [_IN_EU, _IN_EU]))


def test_a_forced_move_claims_nothing_about_writes():
    (line,) = pin_endpoints("prod", [_IN_EU], _Answering(_MOVED), PinRequest("us", is_forced=True))

    assert line.endswith("Clients paused for 0.5 s. Their writes were not checked.")


@pytest.mark.parametrize(
    ("endpoints", "answer", "message"),
    [
        ([], None, "has no endpoint"),
        ([_IN_EU], None, "did not answer"),
        ([_IN_EU], Routing("eu", refusal="region us is not ready"), "still use region eu"),
        (
            [EndpointView("http://b", NodeStatus.UNREACHABLE, _PLAN, None), _IN_EU],
            _MOVED,
            "were not changed.*http://b",
        ),
    ],
)
def test_a_pin_fails_unless_every_load_balancer_has_obeyed(endpoints, answer, message):
    with pytest.raises(StackError, match=message):
        list(pin_endpoints("prod", endpoints, _Answering(answer), PinRequest("us")))


def test_the_agent_passes_a_request_to_the_load_balancer_of_its_host(monkeypatch, tmp_path):
    monkeypatch.setattr(layout, "STATES", tmp_path)
    monkeypatch.setattr(front_control, "_LAST_ATTEMPT_S", -60.0)
    monkeypatch.setattr(
        "rucket_platform.hosts.load_balancer.call", lambda _, __, request: services.routing(request)
    )
    directory = tmp_path / "rucket-front"
    assert LoadBalancers().routing(_PLAN) is None
    directory.mkdir()
    front_control.write_routing(directory, _MOVED)

    assert LoadBalancers().routing(_PLAN) == _MOVED
    assert LoadBalancers().routing(_PLAN, PinRequest("eu", 60)) is None
    assert front_control.read_request(directory).region == "eu"
