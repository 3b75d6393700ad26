"""Parses the XML documents of S3 requests and renders XML responses."""
