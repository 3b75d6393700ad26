"""Starts the stores that the benchmarks measure. Every store is a `Deployment` on loopback."""
