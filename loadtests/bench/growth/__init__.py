"""Benchmarks how throughput scales with the number of nodes."""
