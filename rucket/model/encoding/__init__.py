"""Parsers and encoders of addresses, dates, checksums and other small values."""
