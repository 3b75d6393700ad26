"""AWS Signature Version 4: request signing, verification, and decoding of chunked payloads."""
