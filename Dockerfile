# A node, a gateway, the web server and bankctl: docker build --tag bank-cluster .
# The nodes of a new bank wait until you run `docker exec CONTAINER bankd begin bankd.toml` once: docs/operate/deploy.md.
# constraints.txt pins the Python packages.
FROM python:3.15-slim-trixie AS python

FROM python AS installed
COPY pyproject.toml constraints.txt README.md LICENSE /src/
COPY bankd /src/bankd
COPY bankctl /src/bankctl
RUN python3 -m venv /opt/bank-cluster \
    && /opt/bank-cluster/bin/pip install --no-cache-dir --constraint /src/constraints.txt \
        "/src[otel,parquet,s3,tls,web,webhooks,xlsx]" \
    && /opt/bank-cluster/bin/pip uninstall --yes pip

FROM python
COPY --from=installed /opt/bank-cluster /opt/bank-cluster
ENV PATH="/opt/bank-cluster/bin:$PATH"
# Kubernetes checks by the number that this is not root.
RUN groupadd --gid 10001 bank \
    && useradd --uid 10001 --gid bank --no-create-home --home-dir /var/lib/bank-cluster bank \
    && install --directory --owner bank --group bank /var/lib/bank-cluster /var/backups/bank-cluster
USER 10001:10001
WORKDIR /var/lib/bank-cluster
VOLUME /var/lib/bank-cluster
EXPOSE 7401 7402 7403 7480 50051 50052
STOPSIGNAL SIGTERM
HEALTHCHECK --start-period=10m CMD ["bankd", "healthcheck", "bankd.toml"]
ENTRYPOINT ["bankd"]
CMD ["serve", "bankd.toml"]
