"""S3 bucket replication: rules, targets, stored progress and replication status."""
