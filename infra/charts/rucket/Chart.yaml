apiVersion: v2
name: rucket
description: An S3-compatible object store that you can read, trust and operate.
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
keywords: [s3, object-storage, storage]
