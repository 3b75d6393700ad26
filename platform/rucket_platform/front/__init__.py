"""A TCP load balancer for all regions of a deployment: `python -m rucket_platform.front --help`.

    arguments      parses and validates the command line
    regions        tracks node health, fails over, and selects the next node
    health_checks  runs periodic health checks
    relay          relays data, half-closes and resets between two connections
    traffic        finds the boundaries between the requests of a connection
    client         holds a client's next request
    proxy_header   passes the client's address to a node with the PROXY protocol
    listener       accepts clients, connects them to nodes and shuts down gracefully
    handover       moves all clients to a region that has all of their writes
    saved_state    remembers the clients' region, and shares it with a standby
    steering       decides when to move the clients, and obeys the operator

Regions replicate asynchronously, so all clients use one region at a time. The load balancer never
changes the traffic. The nodes terminate TLS and handle the whole protocol.
"""
