# yaml-language-server: $schema=../docs/stack.schema.json
# One region in a container. Needs a container engine, and the image from `rucketctl image`.
config:
  rucket:topology:
    substrate: containers
    image: rucket:latest
    data: keep
    encryption: {} # generate a master key for SSE-S3
    regions:
      - name: home
        s3_region: us-east-1
        nodes:
          - {name: home-1, port: 9030, metrics_port: 9031}
