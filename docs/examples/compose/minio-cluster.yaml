# A Compose file for a distributed MinIO deployment in which only the image has been changed.
#
#   RUCKET_SECRET_KEY=$(openssl rand -hex 20) docker compose -f minio-cluster.yaml up -d
#
# Keep the password, for example in a .env file. Clients can use any node. In production, put a load
# balancer in front of the nodes, and give each volume its own disk.
x-node: &node
  image: ${RUCKET_IMAGE:-rucket:latest}
  command: server --console-address ":9001" http://minio{1...4}/data{1...2}
  environment:
    MINIO_ROOT_USER: admin
    MINIO_ROOT_PASSWORD: ${RUCKET_SECRET_KEY:?choose a random password of 32 or more characters}
  healthcheck:
    test: ["CMD", "mc", "ready", "local"]
    interval: 10s
    timeout: 30s
    retries: 5

services:
  minio1:
    <<: *node
    hostname: minio1
    ports: ["127.0.0.1:${RUCKET_PORT:-9000}:9000", "127.0.0.1:${RUCKET_CONSOLE_PORT:-9001}:9001"]
    volumes: ["data1-1:/data1", "data1-2:/data2"]
  minio2:
    <<: *node
    hostname: minio2
    volumes: ["data2-1:/data1", "data2-2:/data2"]
  minio3:
    <<: *node
    hostname: minio3
    volumes: ["data3-1:/data1", "data3-2:/data2"]
  minio4:
    <<: *node
    hostname: minio4
    volumes: ["data4-1:/data1", "data4-2:/data2"]

volumes:
  data1-1:
  data1-2:
  data2-1:
  data2-2:
  data3-1:
  data3-2:
  data4-1:
  data4-2:
