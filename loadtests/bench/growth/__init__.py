"""The benchmark of how throughput scales with the number of nodes."""
