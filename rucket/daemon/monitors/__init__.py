"""Watches the clock and the disks of a running server."""
