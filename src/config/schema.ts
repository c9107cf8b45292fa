// The configuration schema. It validates the file and all overrides, and generates the reference table in
// docs/reference/configuration.md. Unknown keys are errors.

import * as z from 'zod';
import { accessListSchema } from './access.ts';
import { isHost } from './address.ts';
import { backupSchema } from './backup.ts';
import { bridgeSchema } from './bridges.ts';
import { clusterSchema } from './cluster.ts';
import { CONNECTIONS_MAX } from './connection-limit.ts';
import { delayedSchema } from './delayed-schema.ts';
import { deviceTopicsSchema } from './device-topics.ts';
import { historySchema, readingsSchema } from './history.ts';
import { ioThreadsSchema } from './io-threads.ts';
import { kafkaSchema } from './kafka-schema.ts';
import { listenerSecuritySchema } from './listener-security.ts';
import { mappingSchema } from './mappings.ts';
import { mqttSchema } from './mqtt-schema.ts';
import { quotasSchema } from './quotas.ts';
import { schemaBindingSchema } from './schema-bindings.ts';
import { sinkSchema } from './sinks.ts';
import { storageSchema } from './storage-schema.ts';
import { topicConfigSchema } from './topic-config-schema.ts';
import { securitySchema, usersSchema } from './users.ts';
import { address, duration, GIB, MIB, size } from './value-kinds.ts';
import { VOLUMES_MAX, volumeSchema } from './volumes.ts';

const INT32_MAX = 2 ** 31 - 1;
const REPLICAS_MAX = 32;
/** Linux accepts at most 32,767 s. */
const TCP_KEEPALIVE_MS_MAX = 9 * 3_600_000;

export const listenerSchema = z.strictObject({
  name: z
    .string()
    .regex(
      /^[A-Za-z0-9](?:[A-Za-z0-9-]{0,62}[A-Za-z0-9])?$/,
      'must be 1 to 64 letters, digits and inner hyphens',
    )
    .meta({ description: 'Unique name, used in logs, overrides and the admin API.' }),
  protocol: z.enum(['kafka', 'mqtt', 'mqtt-ws', 'http', 'peer']).meta({
    restart: true,
    description:
      'Protocol to serve. `mqtt-ws` is MQTT over WebSocket, at any path; `http` is the admin API; `peer` connects the nodes of a cluster.',
  }),
  bind: address(
    '"host:port"',
    'such as "127.0.0.1:9092", "0.0.0.0:9092" or "[::1]:9092"; port 0 selects a free port',
  ).meta({
    restart: true,
    description: 'Address to listen on. Port 0 selects a free port, which is printed at startup.',
  }),
  advertised: address('"host:port"', 'the address that clients use, such as "broker.example:9092"')
    .optional()
    .meta({
      description:
        'Kafka and peer: address advertised to clients or other nodes; must not be a wildcard such as 0.0.0.0. Unset: the address that the client connected to, or `bind` in a cluster.',
    }),
  ...listenerSecuritySchema.shape,
  proxy_trusted: z.array(z.string()).max(1000).optional().meta({
    description:
      'Addresses or CIDR ranges of trusted proxies. MQTT: they must send a PROXY protocol v1 or v2 header, and connections from other addresses are closed. HTTP: their `X-Forwarded-For` header gives the client address.',
    form: 'list of addresses',
  }),
  origins: z.array(z.string()).max(1000).optional().meta({
    description:
      'MQTT over WebSocket, and HTTP: allowed browser origins, such as "https://example.com", or "*" for all. Over HTTP, they need a bearer token, and reach only routes that need no role. Unset: pages from other origins are rejected.',
    form: 'list of origins',
  }),
  tcp_keepalive: duration(1000, TCP_KEEPALIVE_MS_MAX).optional().meta({
    description:
      'MQTT: idle time after which a connection gets TCP keepalive probes, which stop a firewall or balancer from forgetting it. Probes cost a modem data and power. Unset: 60 s, and only for a client that has no keep alive or one below 47 s.',
  }),
  hosts: z.array(z.string()).max(1000).optional().meta({
    description:
      'HTTP: Host header names to allow in addition to the bind address and loopback names, such as "hub.example". Unset: no additional names on a loopback listener, any name otherwise.',
    form: 'list of names',
  }),
  limits: z
    .strictObject({
      connections: z.int().min(1).max(CONNECTIONS_MAX).optional().meta({
        description:
          'Maximum concurrent connections. Further connections are closed immediately. Unset: [derived](../reference/limits.md#connection-limit) from the memory and the open-file limit.',
      }),
      connect_rate: z.int().min(0).max(1_000_000).optional().meta({
        description:
          'MQTT: maximum new connections per second. Excess connections are delayed, or closed without a CONNACK if the delay would exceed 5 s. 0 or unset: clients are admitted as fast as the hub can serve them.',
      }),
    })
    .prefault({}),
});

export const topicSchema = z.strictObject({
  name: z
    .string()
    .regex(
      /^(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}$/,
      'must be 1 to 249 characters from A-Z a-z 0-9 . _ - and neither "." nor ".."',
    )
    .meta({
      description:
        'Topic to create at startup or on reload if it is missing. It is never deleted automatically. Declared settings can be changed only in the configuration.',
    }),
  partitions: z.int().min(1).max(100_000).optional().meta({
    description:
      'Minimum partition count; missing partitions are added. Unset: `topics.partitions` at creation.',
  }),
  replication_factor: z.int().min(1).max(REPLICAS_MAX).optional().meta({
    description: 'Replicas of each partition when the topic is created. Unset: `topics.replication_factor`.',
  }),
  config: topicConfigSchema.prefault({}),
});

export const configSchema = z.strictObject({
  server: z
    .strictObject({
      data_dir: z.string().min(1).prefault('data').meta({
        restart: true,
        description: 'Data directory. A relative path is resolved against the working directory.',
        form: 'path',
      }),
      node_id: z.int().min(0).max(INT32_MAX).prefault(1).meta({
        restart: true,
        description: 'Node ID reported to Kafka clients. Must be unique in a cluster.',
      }),
      rack: z.string().min(1).max(255).optional().meta({
        restart: true,
        description: 'Rack or zone reported to Kafka clients.',
      }),
      public_host: z
        .string()
        .refine(
          isHost,
          'must be a host name or an IP address that devices connect to, without a scheme or port',
        )
        .optional()
        .meta({
          description:
            'Name or IP address under which devices reach the hub or the whole cluster. `polylog devices add` writes it into new rows. Unset: taken from the advertised Kafka address or the certificate.',
        }),
      memory_limit: size(128 * MIB, 64 * 1024 * GIB)
        .optional()
        .meta({
          restart: true,
          description:
            'Memory that the hub may use, from which the [default limits](../reference/limits.md) are derived. Unset: the limit of its cgroup, or else the physical memory.',
        }),
      io_threads: ioThreadsSchema.optional().meta({
        restart: true,
        form: 'integer or "auto"',
        description:
          '[Threads](../operations/deployment.md#io-threads) that serve the sockets of the Kafka and MQTT listeners; 0 leaves them on the main thread. `"auto"` uses threads only for listeners with TLS. Unset: `"auto"` for `polylog start`, and 0 when embedded.',
      }),
    })
    .prefault({}),

  cluster: clusterSchema.optional(),

  listener: z.array(listenerSchema).max(64).prefault([]),

  storage: storageSchema,

  volume: z.array(volumeSchema).max(VOLUMES_MAX).prefault([]),

  topics: z
    .strictObject({
      partitions: z.int().min(1).max(100_000).prefault(1).meta({
        description: 'Default partition count for new topics.',
      }),
      partitions_max: z.int().min(1).max(100_000).prefault(10_000).meta({
        description: 'Maximum partitions per topic.',
      }),
      replication_factor: z.int().min(1).max(REPLICAS_MAX).optional().meta({
        description:
          'Default replicas of each partition for new topics. Unset: 3, or the number of nodes if there are fewer.',
      }),
      auto_create: z.boolean().prefault(true).meta({
        description: 'Creates topics automatically on first use.',
      }),
      auto_create_limit: z.int().min(0).max(1_000_000).prefault(10_000).meta({
        description:
          'Auto-creation stops when this many topics exist, apart from explicit ones beyond the share of their user.',
      }),
      state_partitions: z.int().min(1).max(1_000).prefault(16).meta({
        restart: true,
        description: 'Partition count of each internal topic. Applies only to a new data directory.',
      }),
      config: topicConfigSchema.prefault({}),
    })
    .prefault({}),

  topic: z.array(topicSchema).max(10_000).prefault([]),

  mapping: z.array(mappingSchema).max(1000).prefault([]),

  schema_binding: z.array(schemaBindingSchema).max(1000).prefault([]),

  bridge: z.array(bridgeSchema).max(64).prefault([]),

  sink: z.array(sinkSchema).max(64).prefault([]),

  access: accessListSchema,

  security: securitySchema,

  user: usersSchema,

  quota: quotasSchema,

  kafka: kafkaSchema,

  mqtt: mqttSchema,

  device_topics: deviceTopicsSchema,

  delayed: delayedSchema,
  history: historySchema,
  readings: z.array(readingsSchema).max(256).prefault([]),

  backup: backupSchema,

  metrics: z
    .strictObject({
      public: z.boolean().prefault(false).meta({
        description:
          'Serves `/metrics` and `/metrics/detailed` without credentials. They show topic and group names.',
      }),
      detailed_topics: z.array(z.string().min(1).max(249)).max(1000).prefault([]).meta({
        description: 'Topics that `/metrics/detailed` reports when the request specifies none.',
        form: 'list of topics',
      }),
    })
    .prefault({}),

  log: z
    .strictObject({
      level: z.enum(['debug', 'info', 'warn', 'error']).prefault('info').meta({
        description: 'Minimum level to log.',
      }),
      format: z.enum(['text', 'json']).prefault('text').meta({
        restart: true,
        description: '`text` is human-readable; `json` writes one object per line.',
      }),
    })
    .prefault({}),
});

/** The validated configuration, with defaults applied and units converted. */
export type ValidatedConfig = z.output<typeof configSchema>;
export type ValidatedListener = z.output<typeof listenerSchema>;
export type ValidatedTopic = z.output<typeof topicSchema>;
