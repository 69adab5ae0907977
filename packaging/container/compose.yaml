# Three members on one machine, for trying out pawl. They have no client TLS and no
# authentication, so their ports are published on loopback only.
#
#     docker compose -f packaging/container/compose.yaml up --detach --wait
name: pawl

x-member: &member
  image: pawl:1.4.0
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, /usr/bin/pawlctl, endpoint, health]
    interval: 5s
  environment:
    PAWL_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    PAWL_LISTEN_PEER_URLS: http://0.0.0.0:2380
    PAWL_INITIAL_CLUSTER: n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380

services:
  n1:
    <<: *member
    command:
      - --name=n1
      - --advertise-client-urls=http://n1:2379
      - --initial-advertise-peer-urls=http://n1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["n1:/var/lib/pawl"]

  n2:
    <<: *member
    command:
      - --name=n2
      - --advertise-client-urls=http://n2:2379
      - --initial-advertise-peer-urls=http://n2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["n2:/var/lib/pawl"]

  n3:
    <<: *member
    command:
      - --name=n3
      - --advertise-client-urls=http://n3:2379
      - --initial-advertise-peer-urls=http://n3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["n3:/var/lib/pawl"]

volumes:
  n1:
  n2:
  n3:
