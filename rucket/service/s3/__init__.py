"""S3 semantics for buckets, objects, versions, listings and multipart uploads."""
