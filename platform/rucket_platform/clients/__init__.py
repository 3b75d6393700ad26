"""Clients for a region's S3, IAM, admin and health APIs, and for the container engine."""
