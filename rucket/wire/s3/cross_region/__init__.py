"""Chooses the region that executes an S3 request, and forwards the request there."""
