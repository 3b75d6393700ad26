"""Building blocks of S3 requests and responses: headers, bodies, checksums and errors."""
