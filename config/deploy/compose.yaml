# Usage: docker compose -f config/deploy/compose.yaml up --build --wait
# Kafka is at localhost:9092 from the host and polylog:19092 from other containers. MQTT is on port 1883 for both.
# Ports are published on loopback only. For remote clients, use "9092:9092" and set POLYLOG_OUTSIDE to the
# host:port that they connect to.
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
      POLYLOG_OUTSIDE: ${POLYLOG_OUTSIDE:-localhost:9092}
      POLYLOG_INSIDE: polylog:19092
    volumes:
      - data:/var/lib/polylog
    restart: unless-stopped
    # Shutdown takes up to 5 s, including 2 s to drain connections.
    stop_grace_period: 15s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: 65536

volumes:
  data:
