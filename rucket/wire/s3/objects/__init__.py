"""Request parsing and response headers that several object operations share."""
