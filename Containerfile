# An image with kvd and kvctl (docs/guides/containers.md).
ARG BUILDER=swift:6.3-bookworm
ARG BASE=debian:bookworm-slim

FROM $BUILDER AS build
RUN apt-get update && apt-get install -y --no-install-recommends dpkg-dev libssl-dev make
WORKDIR /source
COPY . .
# A directory of the context with programs that are built already.
ARG PROGRAMS=
RUN make deb PROGRAMS="$PROGRAMS"

FROM $BASE
COPY --from=build /source/dist/*.deb /tmp/coracle.deb
# The user has a fixed number, as volumes outlive images. The image's configuration file has no secret: any user may read it.
RUN useradd --uid 7001 --user-group --home-dir /var/lib/coracle --shell /usr/sbin/nologin coracle \
    && apt-get update && apt-get install -y --no-install-recommends /tmp/coracle.deb \
    && rm -rf /tmp/coracle.deb /var/lib/apt/lists/* \
    && sed -i -E 's/^#((peer-)?listen) 127.0.0.1/\1 0.0.0.0/' /etc/coracle/kvd.conf && chmod 644 /etc/coracle/kvd.conf
USER 7001:7001
VOLUME /var/lib/coracle
EXPOSE 7001 7101
ENTRYPOINT ["kvd", "--config", "/etc/coracle/kvd.conf"]
