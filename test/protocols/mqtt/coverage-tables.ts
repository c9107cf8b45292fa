// Generates the table of reason codes in docs/guides/mqtt.md.
import { REASON } from '../../../protocols/mqtt/reason-codes.ts';

interface Description {
  readonly sentIn?: string;
  readonly notes: string;
}

const HOOK_ONLY = 'Returned only by a hook';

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
    notes: 'A hook chooses it',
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
      'Above a [memory limit](../reference/limits.md#mqtt), a cap, `mqtt.sessions_max`, `mqtt.connections_per_address_max`, `mqtt.retained_count_max`, `mqtt.retained_size_max`, `mqtt.subscriptions_max`, `mqtt.shared_groups_max`, `mqtt.user_properties_max` or `topics.config."max.message.bytes"`',
  },
  ADMINISTRATIVE_ACTION: {
    sentIn: 'DISCONNECT',
    notes: '`polylog clients kick`, `devices cancel` or `sessions delete`',
  },
  PAYLOAD_FORMAT_INVALID: {
    sentIn: 'PUBACK, PUBREC',
    notes: '[Schema validation](schemas.md#validation), or an invalid [`polylog.timestamp`](#timestamps)',
  },
  RETAIN_NOT_SUPPORTED: { notes: HOOK_ONLY },
  SHARED_SUBSCRIPTIONS_NOT_SUPPORTED: {
    sentIn: 'SUBACK',
    notes: 'Replay of a shared subscription, or a rule with `replay = false`',
  },
  CONNECTION_RATE_EXCEEDED: {
    sentIn: 'CONNACK',
    notes: 'A hook chooses it',
  },
};

const keysOf = <T extends object>(object: T) => Object.keys(object) as (keyof T)[];
const hex = (value: number): string => `0x${value.toString(16).toUpperCase().padStart(2, '0')}`;
const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

function markdownTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  return [headings, headings.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

export function reasonTable(): string {
  const rows = keysOf(REASON).map((key) => {
    const { sentIn = '', notes } = REASONS[key];
    return [hex(REASON[key]), capitalize(key.toLowerCase().replaceAll('_', ' ')), sentIn, notes];
  });
  return markdownTable(['Code', 'Name', 'Sent in', 'Cause'], rows);
}

export const hookOnlyReasons = (): string[] =>
  keysOf(REASONS).filter((key) => REASONS[key].notes === HOOK_ONLY);
