# yaml-language-server: $schema=../docs/stack.schema.json
# One region with fully configured buckets. Each bucket setting is the S3 API document that
# `aws s3api put-bucket-…` takes, written in YAML.
config:
  rucket:topology:
    data: keep
    encryption: {} # generate a master key for SSE-S3
    regions:
      - name: home
        s3_region: us-east-1
        nodes:
          - {name: home-1, port: 9040, metrics_port: 9041}
    users:
      - {name: alice, display_name: Alice}
    buckets:
      # A website at http://site.s3-website.localhost:9040, with CORS access for example.com.
      - name: site
        force_destroy: true
        policy:
          Version: "2012-10-17"
          Statement:
            - Effect: Allow
              Principal: "*"
              Action: s3:GetObject
              Resource: arn:aws:s3:::site/*
        website:
          IndexDocument: {Suffix: index.html}
          ErrorDocument: {Key: 404.html}
        cors:
          CORSRules:
            - AllowedOrigins: ["https://example.com"]
              AllowedMethods: [GET, HEAD]
        tags: {team: web}
      # Reports are locked for a month. Noncurrent versions expire after a year.
      - name: reports
        force_destroy: true
        versioning: Enabled
        object_lock:
          ObjectLockEnabled: Enabled
          Rule: {DefaultRetention: {Mode: GOVERNANCE, Days: 30}}
        lifecycle:
          Rules:
            - ID: old-versions
              Status: Enabled
              Filter: {}
              NoncurrentVersionExpiration: {NoncurrentDays: 365}
              AbortIncompleteMultipartUpload: {DaysAfterInitiation: 7}
        public_access_block: {BlockPublicAcls: true, BlockPublicPolicy: true}
      # Alice can upload to this bucket, and the bucket's owner owns her uploads.
      - name: inbox
        force_destroy: true
        ownership: BucketOwnerEnforced
        policy:
          Version: "2012-10-17"
          Statement:
            - Effect: Allow
              Principal: {CanonicalUser: user/alice}
              Action: [s3:PutObject, s3:ListBucket]
              Resource: ["arn:aws:s3:::inbox", "arn:aws:s3:::inbox/*"]
