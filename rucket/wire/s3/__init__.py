"""The S3 API: authentication, routing, and the life cycle of a request."""
