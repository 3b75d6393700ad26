"""Benchmarks of Rucket's throughput, latency and recovery, and comparisons with other stores."""
