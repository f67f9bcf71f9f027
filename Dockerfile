# Builds the same image as `cargo packages`, which reads the image's configuration from the last stage of this file.
FROM docker.io/library/rust:1.95.0-bookworm AS build
# Needed only if the sources are not a git clone.
ARG SOURCE_DATE_EPOCH
WORKDIR /src
COPY . .
RUN cargo packages && mkdir /rootfs && tar --extract --file target/packaging/*/layer.tar --directory /rootfs

FROM scratch
COPY --from=build /rootfs/ /
LABEL org.opencontainers.image.title="Ringmain"
LABEL org.opencontainers.image.description="Kafka-compatible message broker"
LABEL org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/bin
USER 10001:10001
WORKDIR /var/lib/ringmain
VOLUME ["/var/lib/ringmain"]
EXPOSE 9092 7092 8080
HEALTHCHECK --interval=5s --timeout=15s --start-period=300s CMD ["ringmain", "cluster", "health", "--ready"]
ENTRYPOINT ["ringmain"]
CMD ["serve"]
