# An image of the program alone: run it, or copy the program into another image.
#
#   docker build -t pawl .
#   docker run --rm -e PAWL_URL=redis://lock.example.com pawl ls
#
# For the image of a command, see docs/start/install.md#in-containers.

FROM golang:1.26 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -tags grpcnotrace -trimpath -buildvcs=false -ldflags "-s -w" -o /out/pawl ./cmd/pawl
RUN .ci/notices >/out/THIRD-PARTY-NOTICES

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/pawl /usr/local/bin/pawl
COPY --from=build /out/THIRD-PARTY-NOTICES /usr/share/doc/pawl/
COPY LICENSE /usr/share/doc/pawl/
ENV PATH=/usr/local/bin
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/pawl"]
