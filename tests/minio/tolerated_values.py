"""Variables with which MinIO starts although it cannot use them, by the faulty variable."""

TOLERATED = {
    name: {name: value, **others}
    for name, value, others in (
        ("MINIO_COMPRESSION_ENABLE", '"on"', {}),
        ("MINIO_API_STALE_UPLOADS_EXPIRY", "24", {}),
        ("MINIO_API_STALE_UPLOADS_CLEANUP_INTERVAL", "1ms", {}),
        ("MINIO_SITE_REGION", '"eu-west-1"', {}),
        ("MINIO_DEFAULT_BUCKETS", "Photos,photos:open", {}),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_a", "on", {}),
        ("MINIO_NOTIFY_MQTT_BROKER", "hidden", {"MINIO_NOTIFY_MQTT_ENABLE": "on"}),
        ("MINIO_IDENTITY_OPENID_CLIENT_ID", "hidden", {"MINIO_IDENTITY_OPENID_ENABLE": "off"}),
    )
}
