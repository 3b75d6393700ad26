"""The checks and preparations before a server starts its processes."""
