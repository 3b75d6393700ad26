"""Runs the other object stores that the benchmarks compare Rucket with."""
