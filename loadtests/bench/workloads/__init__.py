"""The workloads that the benchmarks run."""
