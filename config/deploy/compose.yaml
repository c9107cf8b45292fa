# Usage, in this directory:
#   docker compose run --build --rm polylog init --secure --host polylog /etc/polylog-secrets
#   docker compose up --wait
#   docker compose cp polylog:/etc/polylog-secrets/ca.pem .
#   docker compose cp polylog:/etc/polylog-secrets/admin.password .
#   docker compose cp polylog:/etc/polylog-secrets/ca.key . && docker compose exec polylog rm /etc/polylog-secrets/ca.key
# Keep ca.key on another machine.
# Kafka is at localhost:9093 from the host and polylog:19093 from other containers. MQTT is on port 8883 for both.
# Ports are published on loopback only. For remote clients, use "9093:9093" and set POLYLOG_OUTSIDE to the
# host:port that they connect to. Add that host to --host.
# For the directory of `polylog init --fleet`, use compose-fleet.yaml.
# For development without security, use compose-open.yaml.
#
# The volumes are named after the project, which defaults to this directory's name. Setting `name` here would start an
# existing hub on empty volumes. To name a new project, pass `-p NAME` to every command.
services:
  polylog:
    image: polylog
    build:
      context: ../..
      dockerfile: config/deploy/Dockerfile
    ports:
      - "127.0.0.1:9093:9093"
      - "127.0.0.1:8883:8883"
      - "127.0.0.1:8084:8084"
      - "127.0.0.1:9643:9643"
    environment:
      POLYLOG_OUTSIDE: ${POLYLOG_OUTSIDE:-localhost:9093}
      POLYLOG_INSIDE: polylog:19093
      POLYLOG__USER__ADMIN__PASSWORD_FILE: /etc/polylog-secrets/admin.password
    volumes:
      - data:/var/lib/polylog
      - secrets:/etc/polylog-secrets
    restart: unless-stopped
    # Shutdown takes up to 5 s, including 2 s to drain connections.
    stop_grace_period: 30s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: 65536

volumes:
  data:
  secrets:
