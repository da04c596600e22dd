# docker build -f deploy/Dockerfile -t walrelay .
ARG GO_VERSION=1.27
FROM --platform=$BUILDPLATFORM golang:$GO_VERSION AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
ARG TARGETOS TARGETARCH
RUN CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -trimpath -tags grpcnotrace -ldflags "-s -w ${VERSION:+-X main.version=$VERSION}" \
    -o /walrelay ./cmd/walrelay
# COPY keeps the mode of a directory only if it is inside the one that is copied.
RUN mkdir -p /rootfs/tmp && chmod 1777 /rootfs/tmp

# Only the binary, CA certificates and /tmp. With a read-only root, mount a volume on /tmp.
FROM scratch
LABEL org.opencontainers.image.source=https://github.com/walrelay/walrelay
LABEL org.opencontainers.image.licenses=Apache-2.0
COPY --from=build /rootfs/ /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /walrelay /walrelay
USER 65532:65532
# The admin server listens on localhost by default. In a container, set `admin.listen` to 0.0.0.0:8642 and set a
# token. There is no HEALTHCHECK, because the image also runs one-off commands; deploy/compose.yaml has one.
EXPOSE 8642
ENTRYPOINT ["/walrelay"]
CMD ["run", "-c", "/etc/walrelay/walrelay.yaml"]
