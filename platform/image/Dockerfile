# This file only copies prepared files. Without RUN, the build needs no network or emulator.
# `make image` prepares the context (dist/image) and builds it.
ARG BASE=python:3.15-slim
FROM ${BASE}

# Dependencies come first, so that a new Rucket version replaces only a small layer.
COPY site /opt/rucket/site
COPY app /opt/rucket/app
COPY rucket.toml /etc/rucket/rucket.toml
COPY rucket /usr/local/bin/rucket
# Compose files that were written for MinIO call these programs.
COPY curl.py /usr/bin/curl
COPY mc.py /usr/bin/mc
COPY minio /usr/bin/minio
COPY minio /usr/bin/docker-entrypoint.sh
# A new volume inherits its owner from the directory that it is mounted on. The paths after /data
# are common in Compose files for MinIO.
COPY --chown=10001:10001 data /data
COPY --chown=10001:10001 data /data1
COPY --chown=10001:10001 data /data2
COPY --chown=10001:10001 data /data3
COPY --chown=10001:10001 data /data4
COPY --chown=10001:10001 data /export
COPY --chown=10001:10001 data /minio_data
COPY --chown=10001:10001 data /mnt/data
COPY --chown=10001:10001 data /bitnami/minio/data

ENV PYTHONPATH=/opt/rucket/app:/opt/rucket/site \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    RUCKET_ENDPOINT_FILE=/dev/shm/rucket-endpoint
# A numeric user lets an orchestrator verify that the container does not run as root.
USER 10001:10001
WORKDIR /
VOLUME /data
EXPOSE 9000
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["python3", "-I", "-S", "/opt/rucket/app/healthcheck.py"]
ENTRYPOINT ["rucket"]
CMD ["serve"]

# These arguments come last, because they change with every build.
ARG VERSION
ARG REVISION
LABEL org.opencontainers.image.title="Rucket" \
      org.opencontainers.image.description="An S3-compatible object store that you can read, trust and operate." \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
