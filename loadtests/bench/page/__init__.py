"""Runs all benchmarks for `docs/performance.md` and generates that page's tables."""
