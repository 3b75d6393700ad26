"""Consults other regions while a client's request waits."""
