"""The configuration documents of buckets."""
