"""The HTTP client for outgoing requests, and the rules for its connections."""
