"""Benchmarks replication between two regions."""
