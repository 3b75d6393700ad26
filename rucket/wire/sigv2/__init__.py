"""AWS Signature Version 2: verification of signed headers and presigned URLs."""
