"""Sample inputs for a load balancer on hosts."""

from typing import Any

from rucket_platform.provider.services.endpoint import EndpointKind, LoadBalancers

KIND = EndpointKind(LoadBalancers())


def inputs(**changes: Any) -> dict[str, Any]:
    return {
        "directory": "/none",
        "bind": "0.0.0.0",
        "port": 443,
        "regions": ["eu=https://10.0.0.1:9000"],
        "start_timeout_s": 60,
        "stack": "test",
        "host": {"name": "a", "address": "10.0.0.1"},
        "release": "1",
        "status": "running",
        **changes,
    }
