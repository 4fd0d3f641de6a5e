# The harness, the checker and the reference broker as an image (docs/container-image.md). At the
# top of the repository, this command builds it, and needs nothing but Docker:
#
#   docker build -t harness -f packaging/harness.Dockerfile .

# Debian 13 or newer, or an image that is based on it.
ARG BASE=debian:trixie-slim
# Any image with Bash and micromamba, which fetches the compilers and Compose.
ARG BUILDER=mambaorg/micromamba:2
# `built` compiles the checkout. `given` takes the archive that `packaging/build --for` has left in
# target/packages, so that one machine can put together the images of both architectures.
ARG PACKAGES=built

FROM ${BUILDER} AS build
USER root
ARG TARGETARCH
ARG PROFILE=release
WORKDIR /source
COPY . .
ENV CARGO_HOME=/cache/cargo CARGO_TARGET_DIR=/cache/target
RUN --mount=type=cache,target=/cache,sharing=locked \
    rm -rf /cache/target/packages \
    && packaging/build --for "$TARGETARCH" --profile "$PROFILE" \
    && cp -r /cache/target/packages /packages

FROM scratch AS built
COPY --from=build /packages/*.tar.gz /

FROM scratch AS given
COPY target/packages/*.tar.gz /

FROM ${PACKAGES} AS packages

# Debian's Compose refuses a whole project for a key that is newer than itself.
FROM ${BUILDER} AS compose
USER root
ARG COMPOSE=5.5.1
ENV CONDA_PKGS_DIRS=/downloads
RUN micromamba create -q -y -p /compose -c conda-forge "docker-compose=$COMPOSE" \
    && cp -r "$(find /downloads -path '*docker-compose-*/info/licenses')" /licenses

FROM ${BASE}
# What the harness calls to control Compose projects, Kubernetes, namespaces and disks.
RUN apt-get update -q \
    && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
       ca-certificates docker-cli fuse3 iproute2 kubectl tini \
    && rm -rf /var/lib/apt/lists/*
COPY --from=compose /compose/bin/docker-compose /usr/local/lib/docker/cli-plugins/
COPY --from=compose /licenses /licenses/docker-compose
# The link lets the image serve as `--harness-image` in Kubernetes.
RUN --mount=from=packages,target=/packages \
    newest=$(printf '%s\n' /packages/harness-*-linux-"$(uname -m)".tar.gz | sort -V | tail -n 1) \
    && tar -xzf "$newest" -C /usr/local --strip-components 1 \
    && mkdir /.harness && ln -s /usr/local/bin/harness /.harness/harness \
    && install -d -o 65532 -g 65532 /work
COPY LICENSE NOTICE THIRD-PARTY-LICENSES /licenses/
COPY packaging/entrypoint /usr/local/bin/harness-entrypoint
USER 65532:65532
WORKDIR /work
ENTRYPOINT ["tini", "--", "harness-entrypoint"]
