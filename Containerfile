# Build:  podman build -t etclite .
# Run:    podman run -p 127.0.0.1:2379:2379 -v etclite:/var/lib/etclite etclite \
#             --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
#
# Without those flags the server listens only on the container's loopback interface. SECURITY.md explains what to set up before
# exposing a port.

FROM docker.io/library/swift:6.3-bookworm AS build
WORKDIR /src
COPY . .
# Installs the headers of SQLite, libyaml, libxcrypt, libzstd and zlib, and links the Swift runtime statically.
RUN tools/install --prefix /opt/etclite

FROM docker.io/library/debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libcrypt1 libsqlite3-0 libstdc++6 libyaml-0-2 libzstd1 zlib1g \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --home-dir /var/lib/etclite --shell /usr/sbin/nologin etclite \
    && install -d -o etclite -g etclite -m 0700 /var/lib/etclite
COPY --from=build /opt/etclite/bin/ /usr/local/bin/
USER 10001:10001
# The default data directory is <name>.etcd in the working directory.
WORKDIR /var/lib/etclite
VOLUME /var/lib/etclite
EXPOSE 2379 2380
ENTRYPOINT ["etclite"]
