# For tests/deploy/docker/image. The first two services have the commands of a Compose file for nsqio/nsq.
services:
  nsqlookupd:
    image: $IMAGE
    command: /nsqlookupd
    ports: ["127.0.0.1::4161"]
  nsqd:
    image: $IMAGE
    command: /nsqd --lookupd-tcp-address=nsqlookupd:4160 --data-path=/data
    depends_on: [nsqlookupd]
    healthcheck: &healthcheck
      test: [CMD, nsquorum, ready]
      interval: 1s
    ports: ["127.0.0.1::4151"]
    volumes: ["nsqd:/data"]
  # Without the copy of the image's /data, the volume belongs to root, like one that nsqio/nsq has used.
  nsqd-as-root:
    image: $IMAGE
    command: nsqd -lookupd-tcp-address nsqlookupd:4160
    user: root
    healthcheck: *healthcheck
    volumes: [{type: volume, source: of-root, target: /data, volume: {nocopy: true}}]
  node:
    image: $IMAGE
    healthcheck: *healthcheck

volumes:
  nsqd:
  of-root:
