"""Enforces the rate limits of buckets, users and accounts."""
