"""Runs all benchmarks for `docs/reference/performance.md` and generates that page's tables."""
