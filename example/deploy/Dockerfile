# Builds an image with an example and connect. From the repository root:
#   docker build -t bank -f example/deploy/Dockerfile --build-arg EXAMPLE=bank .
FROM golang:1.27 AS build
ARG EXAMPLE=kv
WORKDIR /src
COPY . .
ENV CGO_ENABLED=0
RUN go build -trimpath -o /out/bin/service ./example/$EXAMPLE
RUN go build -trimpath -o /out/bin/connect ./cmd/connect
RUN mkdir /out/data

# The Helm chart needs a shell. OIDC and S3 need the CA certificates.
FROM alpine:3
COPY --from=build /out/bin /usr/local/bin
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
ENV CONNECT_CONFIG=/etc/kv/cluster.toml CONNECT_NODE_DATA=/data
VOLUME /data
ENTRYPOINT ["/usr/local/bin/service"]
