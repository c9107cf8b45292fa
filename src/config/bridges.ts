// The schema, validation and resolution of `[[bridge]]`.

import * as z from 'zod';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import type { BridgeOptions } from '../../protocols/port/index.ts';
import { isLoopback } from './address.ts';
import { clientTlsKeys, clientTlsRules, resolveClientTls } from './client-tls.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import { duration, MIB, size } from './value-kinds.ts';

const text = z
  .string()
  .max(1024)
  .refine((value) => !/\p{Cc}/u.test(value), 'must not contain control characters');
const filters = (description: string) =>
  z.array(text).max(256).prefault([]).meta({ description, form: 'list of filters' });
const prefix = (description: string) =>
  text
    .regex(/^(?:[^+#]*\/)?$/, 'must end with "/" and have no wildcards')
    .prefault('')
    .meta({ description });

export const bridgeSchema = z.strictObject({
  name: z
    .string()
    .regex(
      /^[A-Za-z0-9](?:[A-Za-z0-9-]{0,62}[A-Za-z0-9])?$/,
      'must be 1 to 64 letters, digits and inner hyphens',
    )
    .meta({
      description: 'Unique name of a bridge to another MQTT broker. The backlog is kept under this name.',
    }),
  url: z.string().max(2048).meta({
    description:
      'Remote broker, such as "mqtts://broker.example:8883". The scheme is `mqtt`, `mqtts`, `ws` or `wss`.',
  }),
  out: filters('Topic filters to send to the remote broker, without the prefixes.'),
  in: filters('Topic filters to receive from the remote broker, without the prefixes.'),
  local_prefix: prefix('Prefix of the bridged topics on this hub.'),
  remote_prefix: prefix('Prefix of the bridged topics on the remote broker, such as "site/7/".'),
  qos: z.int().min(0).max(2).optional().meta({
    description:
      'Maximum QoS: 0, 1 or 2. With 0, nothing is queued during an outage. Unset: 2 with another hub, and 1 with any other broker.',
  }),
  store_and_forward: z.boolean().prefault(false).meta({
    description:
      "Queues and sends outbound QoS 0 messages like QoS 1. With MQTT 5, adds each record's time as the user property `polylog.timestamp`.",
  }),
  state_topic: text
    .regex(/^[^+#]+$/, 'must be a topic without wildcards')
    .optional()
    .meta({
      description:
        'Topic below `remote_prefix` on which the remote broker retains [`1` while the bridge is connected](../guides/bridges.md#lost-sites), and otherwise `0`. The bridge must be allowed to write to it.',
    }),
  protocol_version: z
    .enum(['5', '3.1.1'])
    .prefault('5')
    .meta({ description: 'MQTT version of the connection.' }),
  bridge_flag: z.boolean().prefault(true).meta({
    description:
      'MQTT 3.1.1: connects with protocol level 0x84, which prevents echoes and preserves the retain flag. Some brokers refuse it.',
  }),
  client_id: text.min(1).optional().meta({
    description:
      'Client ID on the remote broker. Unset: `polylog-<cluster ID>-<name>`, followed by a hash of any `remote_prefix`.',
  }),
  user: text.optional().meta({ description: 'User name on the remote broker.' }),
  password: z.string().max(16_384).optional().meta({
    secret: true,
    description: 'Password or token of `user`. Take it from an environment variable.',
  }),
  insecure_auth: z
    .boolean()
    .prefault(false)
    .meta({ description: 'Allows `password` without TLS to an address other than loopback.' }),
  tls: z
    .strictObject({
      ...clientTlsKeys('the remote broker'),
      server_name: text.min(1).max(255).optional().meta({
        description:
          "Name that the remote broker's certificate must have, such as a host name, an IP address or a serial number. Unset: the host in `url`.",
      }),
      alpn: z
        .string()
        .regex(/^[!-~]{1,255}$/, 'must be 1 to 255 ASCII characters without spaces')
        .optional()
        .meta({
          description: 'ALPN protocol to offer, such as "x-amzn-mqtt-ca" for AWS IoT Core on port 443.',
        }),
    })
    .optional(),
  clean_session: z.boolean().prefault(false).meta({
    description:
      'Starts a new remote session at every connection, so inbound messages are not queued during an outage. Outbound messages still are.',
  }),
  outgoing_retain: z
    .boolean()
    .prefault(true)
    .meta({ description: 'With `false`, outbound messages are sent without the retain flag.' }),
  retained_check: z.boolean().prefault(true).meta({
    description:
      'If a subscription brings 100 or more retained messages, opens a second connection to fetch those that the remote broker dropped.',
  }),
  rate_max: z
    .int()
    .min(0)
    .max(1_000_000)
    .prefault(0)
    .meta({ description: 'Maximum outbound messages per second. 0: unlimited.' }),
  ack_timeout: duration(100, 3_600_000).prefault('30s').meta({
    description:
      'The bridge reconnects and resends if the remote broker ignores a request for this long, or if the link then carries nothing for as long again. Each kB that is still being sent adds a second.',
  }),
  keepalive: duration(1000, 65_535_000)
    .prefault('60s')
    .meta({ description: 'Keep alive interval of the connection.' }),
  reconnect_delay_max: duration(10, 3_600_000)
    .prefault('30s')
    .meta({ description: 'The delay between connection attempts doubles from 500 ms up to this value.' }),
  inflight_max: z.int().min(1).max(65_535).prefault(100).meta({
    description:
      "Maximum unacknowledged messages per direction. The remote broker's Receive Maximum and `mqtt.inflight_max` also apply.",
  }),
  max_packet_size: size(128, 256 * MIB)
    .prefault('256MiB')
    .meta({
      description:
        'Larger outbound messages are skipped and counted, as are those above the limit that an MQTT 5 broker announces.',
    }),
});

type ValidatedBridge = z.output<typeof bridgeSchema>;

export function resolveBridge(bridge: ValidatedBridge, workingDirectory: string): BridgeOptions {
  const { name, url, user, password, tls } = bridge;
  return {
    name,
    url,
    filters: { in: [...new Set(bridge.in)], out: [...new Set(bridge.out)] },
    localPrefix: bridge.local_prefix,
    remotePrefix: bridge.remote_prefix,
    qos: bridge.qos as BridgeOptions['qos'],
    storeAndForward: bridge.store_and_forward,
    stateTopic: bridge.state_topic && bridge.remote_prefix + bridge.state_topic,
    protocolVersion: bridge.protocol_version === '5' ? 5 : 4,
    bridgeFlag: bridge.bridge_flag,
    clientId: bridge.client_id,
    user,
    password,
    tls: {
      ...resolveClientTls(tls, workingDirectory),
      serverName: tls?.server_name,
      alpn: tls?.alpn,
    },
    cleanSession: bridge.clean_session,
    outgoingRetain: bridge.outgoing_retain,
    retainedCheck: bridge.retained_check,
    rateMax: bridge.rate_max,
    ackTimeoutMs: bridge.ack_timeout,
    keepaliveSeconds: Math.ceil(bridge.keepalive / 1000),
    reconnectDelayMaxMs: bridge.reconnect_delay_max,
    inflightMax: bridge.inflight_max,
    packetBytesMax: bridge.max_packet_size,
  };
}

export function* bridgeRules(bridges: readonly Indexed<ValidatedBridge>[]): Generator<RuleViolation> {
  for (const { index, value } of bridges) {
    const violations = [...urlRules(value), ...credentialRules(value), ...filterRules(value)];
    const first = bridges.find(
      (other) => other.value.url === value.url && other.value.client_id === value.client_id,
    );
    if (value.client_id !== undefined && first?.index !== index)
      violations.push(
        violation(
          'client_id',
          'is used by another bridge to this broker',
          'they would disconnect each other',
        ),
      );
    const stateOf = (bridge: ValidatedBridge) => `${bridge.url} ${bridge.remote_prefix}${bridge.state_topic}`;
    const sameState = bridges.find((other) => stateOf(other.value) === stateOf(value));
    if (value.state_topic !== undefined && sameState?.index !== index)
      violations.push(
        violation(
          'state_topic',
          'is used by another bridge to this broker',
          'give each bridge its own topic',
        ),
      );
    if (value.store_and_forward && value.qos === 0)
      violations.push(
        violation('store_and_forward', 'needs qos = 1 or 2', 'remove qos = 0, which queues nothing'),
      );
    if (value.clean_session && value.qos === 2)
      violations.push(
        violation(
          'qos',
          'cannot be 2 with clean_session',
          'QoS 2 needs a session that outlasts the connection',
        ),
      );
    for (const found of violations) yield { ...found, path: ['bridge', index, ...found.path] };
  }
}

function violation(key: string, message: string, hint: string): RuleViolation {
  return { path: key.split('.'), message, hint };
}

/** The messages do not quote the URL, which may contain a password. */
function* urlRules({ url, tls, password, insecure_auth }: ValidatedBridge): Generator<RuleViolation> {
  if (!/^(?:mqtts?|wss?):\/\/[^/\s]\S*$/.test(url) || !URL.canParse(url)) {
    yield violation('url', 'must be an mqtt, mqtts, ws or wss URL', 'such as "mqtts://broker.example:8883"');
    return;
  }
  if (/[@?]/.test(url))
    yield violation('url', 'must not contain credentials or a query', 'set user and password');
  const { protocol, hostname } = new URL(url);
  if (protocol === 'mqtts:' || protocol === 'wss:') return;
  if (tls !== undefined)
    yield violation('tls', 'has no effect on an unencrypted URL', 'use mqtts:// or wss://');
  if (password !== undefined && !insecure_auth && !isLoopback(hostname.replace(/^\[|\]$/g, '')))
    yield violation(
      'url',
      'would send the password unencrypted',
      'use mqtts:// or wss://, or accept the risk with insecure_auth = true',
    );
}

function* credentialRules({ user, password, tls }: ValidatedBridge): Generator<RuleViolation> {
  if (password !== undefined && user === undefined)
    yield violation('user', 'is missing', 'a password needs a user name');
  yield* clientTlsRules(tls);
}

function* filterRules(bridge: ValidatedBridge): Generator<RuleViolation> {
  if (bridge.in.length + bridge.out.length === 0)
    yield violation('out', 'is missing', 'list topic filters in out, in or both');
  for (const [direction, sourcePrefix] of [
    ['out', bridge.local_prefix],
    ['in', bridge.remote_prefix],
  ] as const) {
    for (const filter of bridge[direction]) {
      if (!isTopicFilter(filter))
        yield violation(
          direction,
          `"${filter}" is not a topic filter`,
          '+ and # must fill a level, and # must be last',
        );
      else if (/^\$(?:share|replay)\//.test(sourcePrefix + filter))
        yield violation(direction, `"${filter}" cannot be bridged`, 'remove the $share or $replay prefix');
    }
  }
}
