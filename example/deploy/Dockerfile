# From the top of the repository: docker build -f example/deploy/Dockerfile -t kv .
# Run it with --restart unless-stopped: a node that has waited in vain for a port, a file or a disk exits.
FROM golang:1.26 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /kv ./example/kv && mkdir /data

FROM scratch
COPY --from=build /kv /kv
COPY --from=build --chown=65532:65532 /data /data
USER 65532:65532
ENV CONNECT_CONFIG=/etc/kv/cluster.toml CONNECT_NODE_DATA=/data
VOLUME /data
ENTRYPOINT ["/kv"]
