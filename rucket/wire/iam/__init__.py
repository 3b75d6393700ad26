"""The IAM and STS query APIs."""
