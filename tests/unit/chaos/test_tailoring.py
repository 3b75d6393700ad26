"""Options and probes adapt the scenarios."""

import pytest

from chaos.__main__ import _parser, _select_scenarios, _tailored
from chaos.errors import ChaosError
from chaos.tailoring import with_working_conditions
from rucket_platform.histories.history import Kind
from rucket_platform.targets.capabilities import Capability, Finding, Support


def chosen(words):
    options = _parser().parse_args(["run", *words.split()])
    return _tailored(_select_scenarios(options.scenarios), options)


def test_only_named_scenarios_touch_a_deployed_stack():
    scenarios = chosen("all region-lost --stack prod")
    assert [scenario.name for scenario in scenarios if scenario.targets_stack] == ["region-lost"]
    assert not chosen("region-lost")[0].targets_stack


@pytest.mark.parametrize(
    "words",
    ["host-freeze", "pod-kill", "cluster-leader-cut-off", "region-leader-kill --stack prod"],
)
def test_a_fault_can_target_any_node(words):
    (scenario,) = chosen(f"{words} --node node-3")
    assert scenario.faults[0].fault.name.startswith("node-3")


@pytest.mark.parametrize(
    "words",
    [
        "latency --node node-1",
        "region-lost --stack prod --node node-1",
        "cluster-leader-kill --node node-4",
        "regions-cut --max-rpo-s 1",
    ],
)
def test_an_option_without_effect_is_refused(words):
    with pytest.raises(ChaosError):
        chosen(words)


def test_the_region_stays_down_for_longer_than_the_allowed_rto():
    (scenario,) = chosen("region-lost --stack prod --max-rto-s 60 --max-rpo-s 0")
    assert (scenario.hypothesis.loss_s_max, scenario.hypothesis.failover_max_s) == (0, 60)
    assert 60 < scenario.faults[0].duration_s < scenario.duration_s


def test_only_working_conditions_are_sent():
    def conditions(if_match):
        results = {Capability.IF_NONE_MATCH: Support.SUPPORTED, Capability.IF_MATCH: if_match}
        findings = {feature: Finding(feature, support) for feature, support in results.items()}
        return with_working_conditions(chosen("latency")[0], findings).load.conditions

    assert conditions(Support.WRONG) == {Kind.CREATE}
    with pytest.raises(ChaosError, match="cannot probe"):
        conditions(Support.UNKNOWN)
