"""The benchmarks that run workload files with the load kit, which imports Locust."""
