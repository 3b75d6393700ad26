"""The outputs of a sample stack."""

ENDPOINTS = [f"http://127.0.0.1:{port}" for port in (9050, 9060, 9070)]
OUTPUTS = {
    "endpoints": ENDPOINTS,
    "metrics": [f"http://127.0.0.1:{port}/metrics" for port in (9051, 9061, 9071)],
    "s3_region": "us-east-1",
    "access_key_id": "root",
    "secret_access_key": "hush",
}
