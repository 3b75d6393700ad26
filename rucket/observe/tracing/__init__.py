"""Records and encodes the traces of requests."""
