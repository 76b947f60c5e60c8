# Three nodes on one machine, for development and for trying out. At the root of the repository:
#   [ -e deploy/secret ] || openssl rand -hex 32 > deploy/secret
#   docker compose -f deploy/compose.yaml up --detach
x-seeds: &seeds node-1:4170,node-2:4170,node-3:4170
x-node: &node
  image: nsquorum
  # A node ends with 0 when the engine stops, so on-failure would leave it down.
  restart: unless-stopped
  healthcheck:
    test: [CMD, nsquorum, ready]
    interval: 5s
    timeout: 10s
    start_period: 1m
  stop_grace_period: 50s # 30 s for consumers to finish, and the stop itself
  secrets: [cluster]

services:
  node-1:
    <<: *node
    # The image of all three nodes. Parallel builds of one tag would collide.
    build: {context: .., dockerfile: deploy/Dockerfile, args: [NSQUORUM_COMMIT]}
    hostname: node-1
    command:
      [serve, --admin-networks=all, --cluster-secret-file=/run/secrets/cluster, --peer-broadcast-address=node-1:4170,
       --cluster-seeds, *seeds]
    volumes: ["node-1:/data"]
    # Programs on this machine use 127.0.0.1:4150 and 4151; those in containers may follow node-1:4161 to all nodes.
    # Nobody else reaches the ports, so --admin-networks=all means these programs.
    ports: ["127.0.0.1:4150:4150", "127.0.0.1:4151:4151", "127.0.0.1:4161:4161"]
  node-2:
    <<: *node
    pull_policy: never
    hostname: node-2
    command:
      [serve, --admin-networks=all, --cluster-secret-file=/run/secrets/cluster, --peer-broadcast-address=node-2:4170,
       --cluster-seeds, *seeds]
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    pull_policy: never
    hostname: node-3
    command:
      [serve, --admin-networks=all, --cluster-secret-file=/run/secrets/cluster, --peer-broadcast-address=node-3:4170,
       --cluster-seeds, *seeds]
    volumes: ["node-3:/data"]

secrets:
  cluster: {file: secret}

volumes:
  node-1:
  node-2:
  node-3:
