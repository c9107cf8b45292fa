# Three nodes and three etcd members on one host. See docs/operations/deployment.md.
name: polylog-cluster

x-container: &container
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-etcd: &etcd
  <<: *container
  image: gcr.io/etcd-development/etcd:v3.5.28
  command:
    - etcd
    - --data-dir=/var/lib/etcd/data
    - --initial-cluster=etcd-1=https://etcd-1:2380,etcd-2=https://etcd-2:2380,etcd-3=https://etcd-3:2380
    - --listen-client-urls=https://0.0.0.0:2379
    - --listen-peer-urls=https://0.0.0.0:2380
    - --cert-file=/etc/etcd-secrets/etcd.pem
    - --key-file=/etc/etcd-secrets/etcd.key
    - --trusted-ca-file=/etc/etcd-secrets/etcd-ca.pem
    - --client-cert-auth
    - --peer-cert-file=/etc/etcd-secrets/etcd.pem
    - --peer-key-file=/etc/etcd-secrets/etcd.key
    - --peer-trusted-ca-file=/etc/etcd-secrets/etcd-ca.pem
    - --peer-client-cert-auth
    - --peer-cert-allowed-cn=etcd
    - --auto-compaction-retention=1h
    - --heartbeat-interval=50
    - --election-timeout=500
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]
    interval: 5s
    start_period: 1m

x-etcdctl: &etcdctl
  ETCDCTL_ENDPOINTS: https://localhost:2379
  ETCDCTL_CACERT: /etc/etcd-secrets/etcd-ca.pem
  ETCDCTL_CERT: /etc/etcd-secrets/etcd.pem
  ETCDCTL_KEY: /etc/etcd-secrets/etcd.key

x-mounts:
  - &etcd-secrets ${POLYLOG_SECRETS:?name the directory made by create-secrets.sh}/etcd:/etc/etcd-secrets:ro
  - &hub-secrets ${POLYLOG_SECRETS}/hub:/etc/polylog-secrets:ro
  - &config ./polylog.toml:/etc/polylog/polylog.toml:ro

x-hub: &hub
  <<: *container
  image: polylog
  pull_policy: never
  env_file: ${POLYLOG_SECRETS}/peer.env
  depends_on:
    init: { condition: service_completed_successfully }
  # Healthy means registered and back in sync, so `up --wait` can pace a rolling restart.
  healthcheck:
    test: [CMD, polylog-live, --ready]
    interval: 10s
    start_period: 10m
  stop_grace_period: 30s
  ulimits:
    nofile: 65536

services:
  etcd-1:
    <<: *etcd
    environment:
      <<: *etcdctl
      ETCD_NAME: etcd-1
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-1:2380
    volumes: ["etcd-1:/var/lib/etcd", *etcd-secrets]

  etcd-2:
    <<: *etcd
    environment:
      <<: *etcdctl
      ETCD_NAME: etcd-2
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-2:2380
    volumes: ["etcd-2:/var/lib/etcd", *etcd-secrets]

  etcd-3:
    <<: *etcd
    environment:
      <<: *etcdctl
      ETCD_NAME: etcd-3
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-3:2380
    volumes: ["etcd-3:/var/lib/etcd", *etcd-secrets]

  polylog-1:
    <<: *hub
    environment: &first-node
      POLYLOG__SERVER__NODE_ID: "1"
      POLYLOG__USER__ADMIN__PASSWORD_FILE: /etc/polylog-secrets/admin.password
      POLYLOG_HOST: polylog-1
      POLYLOG_OUTSIDE: localhost:19094
    ports: ["127.0.0.1:19094:9094", "127.0.0.1:18883:8883", "127.0.0.1:19643:9643"]
    volumes: ["polylog-1:/var/lib/polylog", *hub-secrets, *config]

  polylog-2:
    <<: *hub
    environment:
      POLYLOG__SERVER__NODE_ID: "2"
      POLYLOG__USER__ADMIN__PASSWORD_FILE: /etc/polylog-secrets/admin.password
      POLYLOG_HOST: polylog-2
      POLYLOG_OUTSIDE: localhost:29094
    ports: ["127.0.0.1:29094:9094", "127.0.0.1:28883:8883", "127.0.0.1:29643:9643"]
    volumes: ["polylog-2:/var/lib/polylog", *hub-secrets, *config]

  polylog-3:
    <<: *hub
    environment:
      POLYLOG__SERVER__NODE_ID: "3"
      POLYLOG__USER__ADMIN__PASSWORD_FILE: /etc/polylog-secrets/admin.password
      POLYLOG_HOST: polylog-3
      POLYLOG_OUTSIDE: localhost:39094
    ports: ["127.0.0.1:39094:9094", "127.0.0.1:38883:8883", "127.0.0.1:39643:9643"]
    volumes: ["polylog-3:/var/lib/polylog", *hub-secrets, *config]

  # Creates the cluster in etcd. Later runs change nothing.
  init:
    <<: *hub
    command: [cluster, init, --config, /etc/polylog/polylog.toml]
    environment: *first-node
    volumes: [*hub-secrets, *config]
    restart: "no"
    healthcheck: { disable: true }
    depends_on:
      etcd-1: { condition: service_healthy }
      etcd-2: { condition: service_healthy }
      etcd-3: { condition: service_healthy }

volumes:
  etcd-1:
  etcd-2:
  etcd-3:
  polylog-1:
  polylog-2:
  polylog-3:
