"""Offline verification and repair of a data directory that no server is using."""
