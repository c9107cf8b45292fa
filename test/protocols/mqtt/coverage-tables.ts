// Generates the reference tables of docs/reference/mqtt-edge-cases.md from the packet, property and reason code definitions.
import { HANDLERS } from '../../../protocols/mqtt/handlers/handlers.ts';
import { PROPERTY, PROPERTY_RULES, PROPERTY_SCOPE } from '../../../protocols/mqtt/packets/properties.ts';
import { REASON } from '../../../protocols/mqtt/reason-codes.ts';
import { MOSQUITTO } from '../../interop/mqtt-differential/exceptions.ts';

interface Description {
  readonly sentIn?: string;
  readonly notes: string;
}

const HOOK_ONLY = 'Returned only by a hook';

export const PACKETS: Record<string, { from: 'client' | 'hub' | 'both'; notes: string }> = {
  CONNECT: { from: 'client', notes: 'Limited by `mqtt.max_connect_size` and `mqtt.connect_timeout`' },
  CONNACK: { from: 'hub', notes: 'Sent after a persistent session is flushed' },
  PUBLISH: {
    from: 'both',
    notes:
      'QoS 0, 1 and 2. Limited by `mqtt.max_packet_size`, `topics.config."max.message.bytes"` and `mqtt.publish_rate_max`',
  },
  PUBACK: { from: 'both', notes: 'Sent after the message is flushed' },
  PUBREC: { from: 'both', notes: 'Sent after the message and its packet identifier are flushed' },
  PUBREL: { from: 'both', notes: 'Sent after a persistent session has stored the PUBREC' },
  PUBCOMP: { from: 'both', notes: 'Sent after a persistent session has stored the PUBREL' },
  SUBSCRIBE: {
    from: 'client',
    notes: 'Wildcards, shared subscriptions and replay. For limits, see reason codes 0x8F and 0x97',
  },
  SUBACK: { from: 'hub', notes: 'Sent after a persistent session has stored the subscriptions' },
  UNSUBSCRIBE: {
    from: 'client',
    notes: 'The client [still gets the earlier messages](#changing-subscriptions), even after UNSUBACK',
  },
  UNSUBACK: {
    from: 'hub',
    notes: 'Has reason codes in MQTT 5. In a cluster, it waits up to 1 s for retained and queued messages',
  },
  PINGREQ: { from: 'client', notes: 'Resets the keep alive timer' },
  PINGRESP: {
    from: 'hub',
    notes:
      "Response to PINGREQ. After an added device's SUBSCRIBE, or a session's resumption, it [follows the waiting commands](../guides/firmware.md#devices-that-sleep)",
  },
  DISCONNECT: {
    from: 'both',
    notes: 'Only in MQTT 5: the hub sends it, and a client can change its session expiry or request its will',
  },
  AUTH: { from: 'both', notes: 'MQTT 5 only. SCRAM authentication and re-authentication' },
};

const PROPERTIES: Record<keyof typeof PROPERTY, Description> = {
  PAYLOAD_FORMAT_INDICATOR: {
    sentIn: 'PUBLISH',
    notes: 'Stored and forwarded. The payload is not validated (section 3.3.2.3.2)',
  },
  MESSAGE_EXPIRY_INTERVAL: {
    sentIn: 'PUBLISH',
    notes: 'Stored, and forwarded as the remaining time. Kafka consumers still receive expired messages',
  },
  CONTENT_TYPE: { sentIn: 'PUBLISH', notes: 'Stored and forwarded' },
  RESPONSE_TOPIC: { sentIn: 'PUBLISH', notes: 'Stored and forwarded' },
  CORRELATION_DATA: { sentIn: 'PUBLISH', notes: 'Stored and forwarded' },
  SUBSCRIPTION_IDENTIFIER: { sentIn: 'PUBLISH', notes: 'One for each matching subscription' },
  SESSION_EXPIRY_INTERVAL: {
    sentIn: 'CONNACK',
    notes: 'Capped at `mqtt.session_expiry_max`; sent if capped',
  },
  ASSIGNED_CLIENT_IDENTIFIER: {
    sentIn: 'CONNACK',
    notes: '`auto-` and a random suffix, if the client sent no identifier',
  },
  SERVER_KEEP_ALIVE: { sentIn: 'CONNACK', notes: '`mqtt.keepalive_max`, if the client requested more or 0' },
  AUTHENTICATION_METHOD: {
    sentIn: 'CONNACK, AUTH',
    notes: "`SCRAM-SHA-256` or `SCRAM-SHA-512`, if in the listener's `auth`",
  },
  AUTHENTICATION_DATA: { sentIn: 'CONNACK, AUTH', notes: 'The SCRAM messages' },
  REQUEST_PROBLEM_INFORMATION: { notes: '0 restricts Reason String to CONNACK and DISCONNECT' },
  WILL_DELAY_INTERVAL: { notes: 'Honoured across restarts' },
  REQUEST_RESPONSE_INFORMATION: { notes: '1 adds Response Information to CONNACK' },
  RESPONSE_INFORMATION: { sentIn: 'CONNACK', notes: '`response/<client identifier>`' },
  SERVER_REFERENCE: { notes: 'Omitted: every node serves every client' },
  REASON_STRING: {
    sentIn: 'CONNACK, PUBACK, PUBREC, SUBACK, DISCONNECT',
    notes: 'Explains a rejection, if it fits in the packet',
  },
  RECEIVE_MAXIMUM: {
    sentIn: 'CONNACK',
    notes: "The client's value is capped at `mqtt.inflight_max`. The hub sends `mqtt.receive_maximum`",
  },
  TOPIC_ALIAS_MAXIMUM: {
    sentIn: 'CONNACK',
    notes: "The client's value is honoured. The hub sends `mqtt.topic_alias_maximum`",
  },
  TOPIC_ALIAS: { sentIn: 'PUBLISH', notes: 'Supported in both directions' },
  MAXIMUM_QOS: { notes: 'Omitted, meaning 2' },
  RETAIN_AVAILABLE: { sentIn: 'CONNACK', notes: '1' },
  USER_PROPERTY: {
    sentIn: 'CONNACK, PUBLISH',
    notes:
      'Stored as headers and forwarded, up to `mqtt.user_properties_max` and `mqtt.user_properties_size_max`. Ignored outside messages, except `polylog.from` in SUBSCRIBE',
  },
  MAXIMUM_PACKET_SIZE: {
    sentIn: 'CONNACK',
    notes: "Messages above the client's value are dropped and counted. The hub sends `mqtt.max_packet_size`",
  },
  WILDCARD_SUBSCRIPTION_AVAILABLE: { notes: 'Omitted, meaning available' },
  SUBSCRIPTION_IDENTIFIER_AVAILABLE: { notes: 'Omitted, meaning available' },
  SHARED_SUBSCRIPTION_AVAILABLE: { sentIn: 'CONNACK', notes: '1' },
};

const REASONS: Record<keyof typeof REASON, Description> = {
  SUCCESS: { sentIn: 'All acknowledgements', notes: 'In SUBACK, the code is the granted QoS' },
  DISCONNECT_WITH_WILL: {
    sentIn: 'DISCONNECT from a client',
    notes: 'The client requests publication of its will',
  },
  NO_SUBSCRIPTION_EXISTED: { sentIn: 'UNSUBACK', notes: 'Unknown filter' },
  UNSPECIFIED_ERROR: { sentIn: 'DISCONNECT', notes: "Internal error; see the hub's log" },
  MALFORMED_PACKET: {
    sentIn: 'CONNACK, DISCONNECT',
    notes: 'Invalid encoding, or a property not defined for the packet (section 2.2.2.2)',
  },
  PROTOCOL_ERROR: {
    sentIn: 'CONNACK, DISCONNECT',
    notes:
      'An unexpected packet or value: a server-only property, an undefined topic alias, or SUBSCRIBE with no filters, QoS 3 or Retain Handling 3',
  },
  IMPLEMENTATION_SPECIFIC_ERROR: {
    sentIn: 'PUBACK, PUBREC, SUBACK, DISCONNECT',
    notes: 'The settings for a new topic or the replay start are invalid, or a queue refuses the client',
  },
  UNSUPPORTED_PROTOCOL_VERSION: { sentIn: 'CONNACK', notes: 'Protocol level 5 with a name other than MQTT' },
  CLIENT_IDENTIFIER_NOT_VALID: {
    sentIn: 'CONNACK',
    notes:
      'Longer than 1,024 bytes, or the session of a configured bridge; in MQTT 3, also empty with Clean Session 0',
  },
  BAD_USER_NAME_OR_PASSWORD: { sentIn: 'CONNACK', notes: 'Unknown user, wrong password or invalid token' },
  NOT_AUTHORIZED: {
    sentIn: 'CONNACK, PUBACK, PUBREC, SUBACK, DISCONNECT',
    notes:
      'Credentials are missing, expired or revoked, the client ID belongs to another user, or a rule or hook denied the operation',
  },
  SERVER_UNAVAILABLE: {
    sentIn: 'CONNACK',
    notes: 'Only if a hook chooses it; see [Temporary refusals](#temporary-refusals)',
  },
  SERVER_BUSY: {
    sentIn: 'CONNACK, DISCONNECT',
    notes: 'A hook chooses it',
  },
  SERVER_SHUTTING_DOWN: {
    sentIn: 'DISCONNECT',
    notes: 'The hub is stopping, the node is drained or the listener was removed',
  },
  BAD_AUTHENTICATION_METHOD: {
    sentIn: 'CONNACK',
    notes: 'The listener does not use this method',
  },
  KEEP_ALIVE_TIMEOUT: { sentIn: 'DISCONNECT', notes: 'No packet for 1.5 times the keep alive' },
  SESSION_TAKEN_OVER: { sentIn: 'DISCONNECT', notes: 'Another connection has the same client identifier' },
  TOPIC_FILTER_INVALID: {
    sentIn: 'SUBACK, DISCONNECT',
    notes:
      'A misplaced wildcard or `$last/`, or above `mqtt.topic_levels_max`, `mqtt.topic_length_max` or `mqtt.wildcards_max`',
  },
  TOPIC_NAME_INVALID: {
    sentIn: 'CONNACK, PUBACK, PUBREC, DISCONNECT',
    notes:
      'A wildcard, a reserved prefix, too many levels or bytes, a missing topic with auto-creation off, an invalid delay, or a rule with `direction = "out"`',
  },
  PACKET_IDENTIFIER_NOT_FOUND: { sentIn: 'PUBREL, PUBCOMP', notes: 'No such message is in flight' },
  RECEIVE_MAXIMUM_EXCEEDED: {
    notes: HOOK_ONLY,
  },
  TOPIC_ALIAS_INVALID: { sentIn: 'DISCONNECT', notes: '0, or above `mqtt.topic_alias_maximum`' },
  PACKET_TOO_LARGE: {
    sentIn: 'DISCONNECT',
    notes: 'Above `mqtt.max_packet_size`. A larger WebSocket message gets close status 1009 instead',
  },
  QUOTA_EXCEEDED: {
    sentIn: 'CONNACK, PUBACK, PUBREC, SUBACK, DISCONNECT',
    notes:
      'Above a [memory limit](limits.md#mqtt), a cap, `mqtt.sessions_max`, `mqtt.connections_per_address_max`, `mqtt.retained_count_max`, `mqtt.retained_size_max`, `mqtt.subscriptions_max`, `mqtt.shared_groups_max`, `mqtt.user_properties_max` or `topics.config."max.message.bytes"`',
  },
  ADMINISTRATIVE_ACTION: {
    sentIn: 'DISCONNECT',
    notes: '`polylog clients kick`, `devices cancel` or `sessions delete`',
  },
  PAYLOAD_FORMAT_INVALID: {
    sentIn: 'PUBACK, PUBREC',
    notes:
      '[Schema validation](../guides/schemas.md#validation), or an invalid [`polylog.timestamp`](../guides/mqtt.md#timestamps)',
  },
  RETAIN_NOT_SUPPORTED: { notes: HOOK_ONLY },
  SHARED_SUBSCRIPTIONS_NOT_SUPPORTED: {
    sentIn: 'SUBACK',
    notes: 'Replay of a shared subscription, or a rule with `replay = false`',
  },
  CONNECTION_RATE_EXCEEDED: {
    sentIn: 'CONNACK',
    notes: 'Only if a hook chooses it',
  },
};

const PACKET_LABELS: Partial<Record<keyof typeof PROPERTY_SCOPE, string>> = {
  WILL: 'will',
  ACKNOWLEDGEMENT: 'PUBACK to PUBCOMP',
};

const keysOf = <T extends object>(object: T) => Object.keys(object) as (keyof T)[];
const hex = (value: number): string => `0x${value.toString(16).toUpperCase().padStart(2, '0')}`;
const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

function markdownTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  return [headings, headings.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

export function packetTable(): string {
  const rows = Object.entries(PACKETS).map(([name, { from, notes }]) => [name, from, notes]);
  return markdownTable(['Packet', 'Sent by', 'Notes'], rows);
}

export function propertyTable(): string {
  const rows = keysOf(PROPERTY).map((key) => {
    const rule = PROPERTY_RULES.get(PROPERTY[key]);
    if (rule === undefined) throw new Error(`${key} has no rule`);
    const packets = keysOf(PROPERTY_SCOPE)
      .filter((packet) => (rule.scopes & PROPERTY_SCOPE[packet]) !== 0)
      .map((packet) => PACKET_LABELS[packet] ?? packet);
    const readIn = packets.length === keysOf(PROPERTY_SCOPE).length ? 'all' : packets.join(', ');
    const { sentIn = '', notes } = PROPERTIES[key];
    return [hex(PROPERTY[key]), rule.name, readIn, sentIn, notes];
  });
  return markdownTable(['Id', 'Property', 'Read in', 'Sent in', 'Handling'], rows);
}

export function reasonTable(): string {
  const rows = keysOf(REASON).map((key) => {
    const { sentIn = '', notes } = REASONS[key];
    return [hex(REASON[key]), capitalize(key.toLowerCase().replaceAll('_', ' ')), sentIn, notes];
  });
  return markdownTable(['Code', 'Name', 'Sent in', 'Cause'], rows);
}

export const handledPackets = (): string[] => ['CONNECT', ...HANDLERS.map(({ name }) => name)];

export const hookOnlyReasons = (): string[] =>
  keysOf(REASONS).filter((key) => REASONS[key].notes === HOOK_ONLY);

/** The differences from Mosquitto that the differential suite accepts, as a Markdown list. */
export const differences = (): string =>
  [...new Set(MOSQUITTO.map(({ reason }) => `- ${capitalize(reason)}.`))].join('\n');
