# A hub for development, without TLS or logins. Usage, in this directory:
#   docker compose -f compose-open.yaml up --build --wait
# Or the demo:
#   docker compose -f compose-open.yaml run --build --rm --service-ports polylog start --demo
# Kafka is at localhost:9092 from the host and polylog:19092 from other containers. MQTT is on port 1883 for both.
name: polylog-open

services:
  polylog:
    image: polylog
    build:
      context: ../..
      dockerfile: config/deploy/Dockerfile
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:1883:1883"
      - "127.0.0.1:8083:8083"
      - "127.0.0.1:9640:9640"
    environment:
      POLYLOG_CONFIG: config/examples/container-open.toml
    volumes:
      - data:/var/lib/polylog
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
