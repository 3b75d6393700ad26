"""The jobs that replicate objects to other buckets according to S3 replication rules."""
