# One image for everything compose.yaml runs: nodes, demo APIs and the client are all the one binary.
# Build it from the top of the repository:
#   docker build -f cluster/Dockerfile --build-arg TRIAD_COMMITS=$(git rev-list --count HEAD) .

FROM swift:6.3-bookworm AS build
WORKDIR /src
COPY Package.swift ./
COPY Sources Sources
# `quick` optimizes only the request path and the core.
ARG TRIAD_BUILD=full
# The version's last number, which the sources alone don't tell; without it the version ends with 0.
ARG TRIAD_COMMITS=
RUN swift build -c release --static-swift-stdlib --disable-local-rpath -Xswiftc -no-toolchain-stdlib-rpath --product triad \
    && install -D .build/release/triad /out/triad \
    && strip /out/triad

FROM debian:bookworm-slim
# The fence changes addresses with `ip` and the gate with `nft`.
RUN command -v ip >/dev/null \
    || { apt-get update && apt-get install -y --no-install-recommends iproute2 && rm -rf /var/lib/apt/lists/*; }
# An image without `nft` works as well; the status says that a crash then takes longer.
RUN command -v nft >/dev/null \
    || { apt-get update && apt-get install -y --no-install-recommends nftables && rm -rf /var/lib/apt/lists/*; } \
    || echo "no nftables in this image: fencing \"auto\" will be \"wait\""
# OpenSSL, for frontends with `tls`. Without it they are refused, and the others work.
RUN [ -n "$(find /usr/lib -name libssl.so.3)" ] \
    || { apt-get update && apt-get install -y --no-install-recommends libssl3 && rm -rf /var/lib/apt/lists/*; } \
    || echo "no OpenSSL in this image: frontends can't have tls"
# The roots that verify an ACME server.
RUN [ -s /etc/ssl/certs/ca-certificates.crt ] \
    || { apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*; }
# Brotli and the faster gzip, for frontends with `compress`. The base image has zstd and zlib.
RUN { apt-get update && apt-get install -y --no-install-recommends libbrotli1 libisal2 && rm -rf /var/lib/apt/lists/*; } \
    || echo "no Brotli in this image: frontends compress with zstd and gzip only"
# PCRE2, for rules with regular expressions.
RUN [ -n "$(find /usr/lib -name libpcre2-8.so.0)" ] \
    || { apt-get update && apt-get install -y --no-install-recommends libpcre2-8-0 && rm -rf /var/lib/apt/lists/*; }
# libyaml, with which `triad docker` reads Traefik's files.
RUN { apt-get update && apt-get install -y --no-install-recommends libyaml-0-2 && rm -rf /var/lib/apt/lists/*; } \
    || echo "no libyaml in this image: Traefik's files can't be converted"
COPY cluster/node /usr/local/bin/triad-node
# For clouds. They need curl, jq or the platform's client, which an image of your own adds.
COPY cluster/platforms /usr/share/triad/platforms
COPY --from=build /out/triad /usr/local/bin/triad
RUN triad manual schema.json >/usr/share/triad/schema.json
# New installations run with `--user triad`. The default stays root, because the volumes of existing ones belong to root.
# Docker gives other users no capabilities, so the binary carries them; the container's own set still limits them.
RUN command -v setcap >/dev/null \
    || { apt-get update && apt-get install -y --no-install-recommends libcap2-bin && rm -rf /var/lib/apt/lists/*; }
RUN groupadd --gid 8084 triad && useradd --uid 8084 --gid triad --no-create-home --home-dir /var/lib/triad --shell /usr/sbin/nologin triad \
    && install -d -o triad -g root -m 770 /var/lib/triad && install -d -o triad -g root -m 1770 /etc/triad \
    && setcap cap_net_admin,cap_net_raw,cap_net_bind_service,cap_sys_nice=p /usr/local/bin/triad
ENTRYPOINT ["triad"]
CMD ["help"]
