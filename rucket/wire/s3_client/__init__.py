"""Outgoing requests to other S3 servers, for bucket replication and backups."""
