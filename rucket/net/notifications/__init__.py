"""Bucket notifications: the message format, and a client for each type of target."""
