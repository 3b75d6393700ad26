"""Copies the versions of buckets from another S3 store."""
