// The `[mqtt]` section: its schema and resolved form.

import * as z from 'zod';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import { HEADERS_MAX } from '../../protocols/writes/topic-rules.ts';
import { illegalTopicName } from './definitions/topic-names.ts';
import { silentAfterSchema } from './silent-after.ts';
import { formatDuration, parseDuration } from './units.ts';
import { DAY_MS, duration, MIB, size } from './value-kinds.ts';

/** The Session Expiry Interval of a session that never expires (MQTT 5, section 3.1.2.11.2). */
const MQTT_SESSION_NEVER_EXPIRES = 0xffff_ffff;
/** The largest Remaining Length. Paho rejects a CONNACK that announces a larger Maximum Packet Size. */
const MQTT_PACKET_BYTES_MAX = 268_435_455;
export const LIFETIME_MS_MAX = 3650 * DAY_MS;

export function retainedSizeMax(mqtt: {
  readonly max_packet_size: number;
  readonly retained_size_max?: number | undefined;
}): number {
  return mqtt.retained_size_max ?? Math.max(mqtt.max_packet_size, MIB);
}

const hubTopic = z
  .string()
  .superRefine((name, context) => {
    const message = name.startsWith('__') ? 'must not start with "__"' : illegalTopicName(name);
    if (message !== undefined) context.addIssue({ code: 'custom', message });
  })
  .optional();

export const mqttSchema = z
  .strictObject({
    max_packet_size: size(1024, 256 * MIB)
      .prefault('1MiB')
      .meta({
        description:
          'Maximum packet size. A larger packet closes the connection without being read. Raising it also raises the defaults of `retained_size_max` and `max.message.bytes`.',
      }),
    copied_headers: z.enum(['follow', 'ignore']).prefault('ignore').meta({
      description:
        'Routing of an MQTT message that was copied to another Kafka topic with its headers. "follow": to its original MQTT topic again. "ignore": as a non-retained record of the new topic.',
    }),
    portable_messages: z.boolean().prefault(true).meta({
      description:
        'Keeps [text that MQTT clients may reject](../guides/mapping.md#headers-that-clients-reject), such as line breaks, out of the topics and properties of Kafka records.',
    }),
    queues: z.boolean().prefault(true).meta({
      description:
        'Whether `$queue/<group>/<filter>` joins a work queue. Otherwise it is an ordinary topic filter.',
    }),
    last_values: z.boolean().prefault(true).meta({
      description:
        'Whether the hub keeps the [last value](../guides/history.md#last-values) of each MQTT topic and the last state of each device. Otherwise `$last/<filter>` is an ordinary topic filter.',
    }),
    device_retention: duration(3_600_000, 3650 * DAY_MS)
      .prefault('90d')
      .meta({
        description:
          'Time for which an offline device keeps its [stored state](../operations/devices.md#across-restarts), with `last_values`.',
      }),
    silent_after: silentAfterSchema,
    denied_action: z.enum(['disconnect', 'drop']).prefault('drop').meta({
      description:
        'Handling of a forbidden MQTT 3 publish, and of a forbidden will in any version. "disconnect": closes the connection or refuses the CONNECT. "drop": accepts it, discards the message and audits the denial, as Mosquitto does.',
    }),
    keep_commands: z
      .union([z.boolean(), z.string()])
      .transform((input, context): boolean | number => {
        // An override or an interpolated variable gives a boolean as a string.
        const text = String(input);
        const value = /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : parseDuration(text);
        if (typeof value === 'boolean' || (value !== undefined && value <= LIFETIME_MS_MAX)) return value;
        const message = `must be true, false or a duration of up to ${formatDuration(LIFETIME_MS_MAX)}, such as "10m", not "${input}"`;
        context.issues.push({ code: 'custom', message, input });
        return z.NEVER;
      })
      .prefault(false)
      .meta({
        form: 'true, false or duration',
        description:
          'Time for which an added device\'s commands [wait](../guides/commands.md#how-long-a-command-waits) where MQTT would discard them: through a clean start, and for a subscription at QoS 0. true: `command_lifetime`, or one hour without that key. "0s": unlimited. false: MQTT\'s rules apply.',
      }),
    command_lifetime: duration(0, LIFETIME_MS_MAX).optional().meta({
      description:
        'Time for which a command [waits](../guides/commands.md#how-long-a-command-waits) in the persistent session of an added device. It also applies to the other commands, unless `keep_commands` is a duration. "0s": unlimited.',
    }),
    delayed_publish: z.boolean().prefault(true).meta({
      description:
        'Whether a publish to `$delayed/<seconds>/<topic>` is [delayed](../guides/delayed.md). Otherwise that is an ordinary topic name.',
    }),
    connect_timeout: duration(100, DAY_MS).prefault('10s').meta({
      description:
        'Time allowed for a new connection to send CONNECT. A TLS or WebSocket handshake before it has the same time again. `polylog init --fleet` sets 60 seconds, for [slow devices](../operations/security.md#slow-devices).',
    }),
    keepalive_max: duration(0, 65_535_000).prefault('0s').meta({
      description: 'Maximum keep alive, sent to MQTT 5 clients as Server Keep Alive. "0s": unlimited.',
    }),
    receive_maximum: z.int().min(1).max(65_535).prefault(1_024).meta({
      description: 'Maximum unacknowledged QoS 1 and 2 messages from a client.',
    }),
    inflight_max: z.int().min(1).max(65_535).prefault(1_024).meta({
      description:
        "Maximum unacknowledged QoS 1 and 2 messages to a client. The client's Receive Maximum also applies.",
    }),
    topic_alias_maximum: z.int().min(0).max(65_535).prefault(32).meta({
      description: 'Maximum topic aliases that an MQTT 5 client may define.',
    }),
    session_expiry_max: duration(0, 3650 * DAY_MS)
      .prefault('0s')
      .meta({
        description: 'Upper limit on the session expiry interval. "0s": unlimited.',
      }),
    sessions_max: z.int().min(0).max(100_000_000).prefault(0).meta({
      description:
        'Maximum persistent sessions. Further sessions are rejected with reason code 0x97. 0: unlimited.',
    }),
    queue_count_max: z.int().min(0).max(1_000_000).prefault(0).meta({
      description:
        'Maximum messages queued for an offline client. Above it the oldest are skipped; MQTT 5 clients receive the count in `polylog.skipped`. 0: unlimited.',
    }),
    queue_age_max: duration(0, 3650 * DAY_MS)
      .prefault('0s')
      .meta({
        description: 'Queued messages older than this are skipped when a client reconnects. "0s": unlimited.',
      }),
    qos0_lag_max: duration(0, 3650 * DAY_MS)
      .prefault('10s')
      .meta({
        description:
          'A connected client that is further behind than this loses QoS 0 messages of its busy topics. "0s": unlimited.',
      }),
    subscriptions_max: z.int().min(1).max(1_000_000).prefault(10_000).meta({
      description: 'Maximum subscriptions per client.',
    }),
    shared_groups_max: z.int().min(1).max(1_000_000).prefault(1000).meta({
      description: 'Maximum shared subscriptions across all clients.',
    }),
    retained_count_max: z.int().min(0).max(100_000_000).prefault(1_000_000).meta({
      description: 'Maximum number of retained messages.',
    }),
    retained_size_max: size(0, 256 * MIB)
      .optional()
      .meta({
        description:
          'Maximum size of a retained message, including its properties. Default: `max_packet_size`, and at least 1 MiB.',
      }),
    topic_levels_max: z.int().min(1).max(65_535).prefault(128).meta({
      description: 'Maximum levels in a topic name or filter.',
    }),
    topic_length_max: z.int().min(1).max(65_535).prefault(65_535).meta({
      description: 'Maximum length of a topic name or filter in bytes.',
    }),
    wildcards_max: z.int().min(1).max(65_535).prefault(128).meta({
      description: 'Maximum wildcards (+ and #) per filter.',
    }),
    user_properties_max: z.int().min(0).max(HEADERS_MAX).prefault(256).meta({
      description: 'Maximum user properties per message or will.',
    }),
    user_properties_size_max: size(0, 256 * MIB)
      .prefault('64KiB')
      .meta({
        description: 'Maximum total size of the user properties of a message or will.',
      }),
    max_connect_size: size(64, 64 * 1024)
      .prefault('64KiB')
      .meta({
        description: 'Maximum size of a CONNECT packet.',
      }),
    connections_per_address_max: z.int().min(0).max(1_000_000).prefault(0).meta({
      description:
        'Maximum concurrent connections per client address. Further connections are rejected with reason code 0x97. 0: unlimited.',
    }),
    publish_rate_max: z.int().min(0).max(1_000_000).prefault(0).meta({
      description: 'Maximum messages per second from one client. Faster clients are throttled. 0: unlimited.',
    }),
    client_events_topic: hubTopic.meta({
      description:
        'Topic that receives a JSON record, keyed by client ID, whenever an MQTT client connects or disconnects. Only the hub can write to it. Default: no events.',
    }),
    receipts_topic: hubTopic.meta({
      description:
        'Topic that receives the outcome of each message that has the header `polylog.receipt`, as a JSON record for each subscriber. Only the hub can write to it. Default: no receipts.',
    }),
    receipts_for: z
      .array(
        z
          .string()
          .refine(
            (filter) => isTopicFilter(filter) && !/^\$(share|queue|replay|last|delayed)\//.test(filter),
            'must be a plain MQTT topic filter, such as "commands/#"',
          ),
      )
      .max(100)
      .optional()
      .meta({
        description:
          'MQTT topic filters of the messages that get receipts, such as `["commands/#"]`. Leave out the topics on which devices publish. Default: all topics.',
      }),
    sys_interval: duration(0, DAY_MS).prefault('10s').meta({
      description: 'Update interval of the $SYS/broker/ topics. "0s" disables them.',
    }),
  })
  .refine((mqtt) => mqtt.last_values || mqtt.silent_after === undefined, {
    path: ['silent_after'],
    message: 'needs mqtt.last_values = true',
  })
  .overwrite((mqtt) => ({ ...mqtt, retained_size_max: retainedSizeMax(mqtt) }))
  .prefault({});

export function resolveMqtt(mqtt: z.output<typeof mqttSchema>) {
  return {
    packetBytesMax: Math.min(mqtt.max_packet_size, MQTT_PACKET_BYTES_MAX),
    copiedHeaders: mqtt.copied_headers,
    portableMessages: mqtt.portable_messages,
    queues: mqtt.queues,
    lastValues: mqtt.last_values,
    deviceRetentionMs: mqtt.device_retention,
    deniedAction: mqtt.denied_action,
    keepCommands: mqtt.keep_commands !== false,
    commandLifetimeMs: mqtt.command_lifetime ?? 0,
    keptLifetimeMs:
      typeof mqtt.keep_commands === 'number'
        ? mqtt.keep_commands
        : (mqtt.command_lifetime ?? (mqtt.keep_commands ? undefined : 0)),
    delayedPublish: mqtt.delayed_publish,
    connectTimeoutMs: mqtt.connect_timeout,
    keepaliveMaxSeconds: Math.ceil(mqtt.keepalive_max / 1000),
    receiveMaximum: mqtt.receive_maximum,
    inflightMax: mqtt.inflight_max,
    topicAliasMaximum: mqtt.topic_alias_maximum,
    sessionExpiryMaxSeconds:
      mqtt.session_expiry_max === 0 ? MQTT_SESSION_NEVER_EXPIRES : Math.ceil(mqtt.session_expiry_max / 1000),
    sessionsMax: mqtt.sessions_max,
    queueCountMax: mqtt.queue_count_max,
    queueAgeMaxMs: mqtt.queue_age_max,
    qos0LagMaxMs: mqtt.qos0_lag_max,
    subscriptionsMax: mqtt.subscriptions_max,
    sharedGroupsMax: mqtt.shared_groups_max,
    retainedCountMax: mqtt.retained_count_max,
    retainedSizeMax: retainedSizeMax(mqtt),
    topicLevelsMax: mqtt.topic_levels_max,
    topicBytesMax: mqtt.topic_length_max,
    wildcardsMax: mqtt.wildcards_max,
    userPropertiesMax: mqtt.user_properties_max,
    userPropertyBytesMax: mqtt.user_properties_size_max,
    connectBytesMax: mqtt.max_connect_size,
    connectionsPerAddressMax: mqtt.connections_per_address_max,
    publishRateMax: mqtt.publish_rate_max,
    sysIntervalMs: mqtt.sys_interval,
  };
}
