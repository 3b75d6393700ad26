"""Replication of object data: quorum writes, reads, repair, and removal of surplus replicas."""
