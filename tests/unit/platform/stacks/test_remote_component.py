import json
import re

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.schema.provider_schema import schema
from rucket_platform.settings_file.stack_fields import sections
from rucket_platform.stacks.remote_component import check_inputs


def test_the_schema_has_every_field_of_a_stack_file_and_no_dangling_type():
    text = schema([])
    types = json.loads(text)["types"]

    assert set(re.findall(r'"#/types/([^"]+)"', text)) == set(types)
    for _, model in sections():
        assert set(types[f"rucket:topology:{model.__name__}"]["properties"]) == set(
            model.model_fields
        )
    assert types["rucket:topology:Tls"]["properties"]["key"]["type"] == "string"


@pytest.mark.parametrize(
    ("inputs", "message"),
    [
        ({"topology": None}, "is missing"),
        ({"regions": []}, "belong under `topology`"),
        ({"topology": {"regions": [{"name": UNKNOWN}]}}, "does not exist yet"),
        ({"names": "one"}, "list of strings"),
        ({"addresses": {"a": "address"}}, "must map each host"),
        ({"addresses": {"a": {"address": UNKNOWN, "privateAddress": "b"}}}, "private_address"),
    ],
)
def test_invalid_inputs_are_refused(inputs, message):
    with pytest.raises(ResourceRefused, match=message):
        check_inputs({"topology": {}} | inputs)
