"""The `hosts` template, reduced to one machine."""

import json
import socket
import ssl

import httpx
import pytest
import yaml

from tests.hosts.deployment import FAILED, declared
from tests.support.paths import REPOSITORY


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_plain_stack_moves_to_the_templates_tls_and_has_private_metrics(tmp_path):
    template = yaml.safe_load((REPOSITORY / "infra/Pulumi.hosts.yaml").read_text())
    with declared(tmp_path, 1) as deployment:
        terminal, (address,) = deployment.terminal, deployment.host.values()
        terminal.type("make up")
        (client,) = deployment.clients()
        client.create_bucket(Bucket="kept")
        stack = deployment.topology(allow_plain_http=None)
        deployment.project.declare(stack)
        assert "Add `tls: {}`" in " ".join(terminal.type("make up", expect=FAILED).all.split())

        deployment.project.declare(
            template["config"]["rucket:topology"] | stack | {"replicate": False}
        )
        terminal.type("make up")

        outputs = json.loads(terminal.type("make outputs").out)
        region = outputs["regions"]["eu"]
        assert region["endpoints"] == [f"https://{address}:9000"]
        trusted = ssl.create_default_context(cafile=outputs["authority_file"])
        assert httpx.get(f"https://{address}:9000/kept", verify=trusted).status_code == 403
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((address, 9001), timeout=10)
        assert "rucket_" in deployment.machines.run(address, f"curl -s {region['metrics'][0]}")
        assert deployment.running_count() == 1
