"""Request parsing and response headers shared by several object operations."""
