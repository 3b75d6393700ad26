"""Scenarios that break pods of a deployed stack; `tests/kubernetes/test_stack.py` runs them."""

import pytest

from chaos.scenario import Requirement
from chaos.scenarios import SCENARIOS
from chaos.stages.server_stage import unmet_requirements
from rucket_platform.errors import SubstrateError
from rucket_platform.faults.pods import PodFault, parse_quantity


def test_pods_are_broken_only_where_a_stack_has_enough() -> None:
    """Elsewhere these scenarios are skipped, and say what they need."""
    chosen = [scenario for scenario in SCENARIOS if Requirement.PODS in scenario.needs]

    assert len(chosen) == len(PodFault)
    for scenario in chosen:
        here = {"has_endpoint": True, "has_command": False}
        assert unmet_requirements(scenario, **here, pod_count=3) == []
        assert unmet_requirements(scenario, **here, pod_count=1, host_count=3) == [Requirement.PODS]


def test_the_size_of_a_volume_is_read_as_kubernetes_writes_it() -> None:
    """A volume whose size isn't known is not filled."""
    sizes = {"5Gi": 5 << 30, "100G": 10**11, "1536Mi": 3 << 29, "4k": 4000, "4096": 4096}

    assert {text: parse_quantity(text) for text in sizes} == sizes
    with pytest.raises(SubstrateError, match="cannot parse the size"):
        parse_quantity("1e9")
