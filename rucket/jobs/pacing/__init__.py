"""Limits the speed and the concurrency of background work."""
