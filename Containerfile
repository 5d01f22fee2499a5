# Build it with tools/image, which provides a minimal Debian root and the installed program. See docs/install.md.
FROM scratch
ADD debian.tar /
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin
ARG SECURITY_SOURCE
RUN echo "$SECURITY_SOURCE" >>/etc/apt/sources.list \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        ca-certificates libcrypt1 libnghttp2-14 libsqlite3-0 libstdc++6 libyaml-0-2 libzstd1 rclone sqlite3 zlib1g \
    && apt-get clean \
    && rm -rf /var/lib/apt/lists/* /var/log/* /usr/share/info /usr/share/locale /usr/share/man \
    && useradd --uid 10001 --user-group --no-log-init --home-dir /var/lib/etclite --shell /usr/sbin/nologin etclite \
    && install -d -o etclite -g etclite -m 0755 /var/lib/etclite
COPY installed/ /usr/local/

ARG VERSION
ARG REVISION
LABEL org.opencontainers.image.title=etclite \
    org.opencontainers.image.description="etcd-compatible distributed key-value store built on SQLite" \
    org.opencontainers.image.version=$VERSION \
    org.opencontainers.image.revision=$REVISION

# As in etcd's image, there is no ENTRYPOINT and no USER: kubeadm's files belong to root, and its cluster configuration cannot
# name a user. Everywhere else, run the image as 10001:10001.
# The default data directory is <name>.etcd in the working directory.
WORKDIR /var/lib/etclite
EXPOSE 2379 2380
CMD ["etclite"]
