"""A TCP load balancer for all regions of a deployment: `python -m rucket_platform.front --help`.

    arguments      parses and validates the command line
    regions        tracks node health and selects the next node
    health_checks  runs periodic health checks
    relay          relays data, half-closes and resets between two connections
    proxy_header   passes the client's address to a node with the PROXY protocol
    listener       accepts clients, connects them to nodes and shuts down gracefully

All regions replicate the same objects and accept the same signatures, so any node can serve any
client. The load balancer does not inspect the traffic. The nodes terminate TLS and handle the whole
protocol.
"""
