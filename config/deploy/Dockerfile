# Build from a checkout:
#   docker build -f config/deploy/Dockerfile -t polylog .
# To replace the configuration (container.toml), mount a file at /etc/polylog/polylog.toml.
# To run the directory of `polylog init --fleet`, mount it at /etc/polylog; see docs/operations/deployment.md.

FROM node:26-bookworm-slim AS build
WORKDIR /build
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY tsconfig.json tsconfig.build.json esbuild.config.mjs ./
COPY protocols protocols
COPY storage storage
COPY src src
COPY config config
RUN npm run build && npm prune --omit=dev --ignore-scripts

FROM node:26-bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
ENV NODE_ENV=production
ENV POLYLOG_CONFIG=/etc/polylog/polylog.toml
# A published port does not reach the container's loopback address.
ENV POLYLOG_DEMO_HOST=0.0.0.0
WORKDIR /opt/polylog
COPY --from=build /build/package.json ./
COPY --from=build /build/node_modules node_modules
COPY --from=build /build/dist dist
COPY README.md LICENSE CHANGELOG.md ./
COPY docs docs
# The manual links to these files.
COPY protocols/LIMITS.md protocols/
COPY src/admin/LIMITS.md src/admin/
COPY src/backup/LIMITS.md src/backup/
COPY src/dashboard/LIMITS.md src/dashboard/
COPY src/features/LIMITS.md src/features/
COPY src/security/LIMITS.md src/security/
COPY config config
COPY config/deploy/container.toml /etc/polylog/polylog.toml
# Group 0 may write, for platforms that run the image under an arbitrary UID.
RUN ln -s /opt/polylog/dist/command/main.cjs /usr/local/bin/polylog \
  && ln -s /opt/polylog/config/deploy/health-check.cjs /usr/local/bin/polylog-live \
  && install -d -m 770 -o node -g 0 /var/lib/polylog /etc/polylog-secrets
USER node
VOLUME /var/lib/polylog
EXPOSE 9093 19093 8883 8084 9643
# The start period allows for a long crash recovery.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m --retries=3 CMD ["polylog-live"]
STOPSIGNAL SIGTERM
# As process 1, Node would ignore SIGTERM while it loads.
ENTRYPOINT ["tini", "-s", "--", "polylog"]
CMD ["start"]
