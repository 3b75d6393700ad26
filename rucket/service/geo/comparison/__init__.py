"""Compares the replicated state of two regions, and repairs the differences."""
