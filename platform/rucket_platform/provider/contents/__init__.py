"""The resource types for a region's buckets, users and access keys."""
