"""The data directory: its layout, its lock, and the small state files in it."""
