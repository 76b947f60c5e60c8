# A node: the program, its libraries and nothing else. At the root of the repository, with BuildKit (Docker's default
# since version 23):
#   export NSQUORUM_COMMIT=$(git rev-parse HEAD)
#   docker build -f deploy/Dockerfile --build-arg NSQUORUM_COMMIT -t registry.example/nsquorum:0.7.0 .
# The symbols that belong to it, for debuggers:
#   docker build -f deploy/Dockerfile --build-arg NSQUORUM_COMMIT --target symbols --output . .
FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev
WORKDIR /source
COPY . .
# For --version: the build does not see .git.
ARG NSQUORUM_COMMIT
# RocksDB and the dependencies are kept for the next build.
RUN --mount=type=cache,target=/root/.cache/nsquorum --mount=type=cache,target=/usr/local/cargo/registry \
    bash -ec '. build/environment.sh; build_dist for_build; deploy/rootfs "$NSQUORUM_BIN" /image'

FROM scratch AS symbols
COPY --from=build /image.debug /nsquorum.debug

FROM scratch
COPY --from=build /image /
ENV PATH=/usr/bin
USER 1000:1000
WORKDIR /data
VOLUME /data
EXPOSE 4150 4151 4160 4161 4170
# A command that begins with /nsqd or /nsqlookupd, as for the image nsqio/nsq, runs the program under that name.
ENTRYPOINT ["/usr/bin/nsquorum"]
# Whoever runs the container decides who reaches its ports. Only commands inside the container may administer:
# rootless Podman passes everybody else on from the container's own address.
CMD ["serve", "--client-networks=all", "--admin-networks=localhost"]
