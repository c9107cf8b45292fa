// MQTT 5 reason codes (section 2.4), MQTT 3 return codes, and the mapping from hub errors to reason codes.
import type { AppendRejection, TopicErrorCode } from '../port/index.ts';

export const REASON = {
  SUCCESS: 0x00,
  DISCONNECT_WITH_WILL: 0x04,
  NO_SUBSCRIPTION_EXISTED: 0x11,
  UNSPECIFIED_ERROR: 0x80,
  MALFORMED_PACKET: 0x81,
  PROTOCOL_ERROR: 0x82,
  IMPLEMENTATION_SPECIFIC_ERROR: 0x83,
  UNSUPPORTED_PROTOCOL_VERSION: 0x84,
  CLIENT_IDENTIFIER_NOT_VALID: 0x85,
  BAD_USER_NAME_OR_PASSWORD: 0x86,
  NOT_AUTHORIZED: 0x87,
  SERVER_UNAVAILABLE: 0x88,
  SERVER_BUSY: 0x89,
  SERVER_SHUTTING_DOWN: 0x8b,
  BAD_AUTHENTICATION_METHOD: 0x8c,
  KEEP_ALIVE_TIMEOUT: 0x8d,
  SESSION_TAKEN_OVER: 0x8e,
  TOPIC_FILTER_INVALID: 0x8f,
  TOPIC_NAME_INVALID: 0x90,
  PACKET_IDENTIFIER_NOT_FOUND: 0x92,
  RECEIVE_MAXIMUM_EXCEEDED: 0x93,
  TOPIC_ALIAS_INVALID: 0x94,
  PACKET_TOO_LARGE: 0x95,
  QUOTA_EXCEEDED: 0x97,
  ADMINISTRATIVE_ACTION: 0x98,
  PAYLOAD_FORMAT_INVALID: 0x99,
  RETAIN_NOT_SUPPORTED: 0x9a,
  SHARED_SUBSCRIPTIONS_NOT_SUPPORTED: 0x9e,
  CONNECTION_RATE_EXCEEDED: 0x9f,
} as const;

/** Return codes of CONNACK in 3.1 and 3.1.1 (3.1.1 table 3.1). */
export const CONNACK_3 = {
  ACCEPTED: 0,
  UNACCEPTABLE_PROTOCOL_VERSION: 1,
  IDENTIFIER_REJECTED: 2,
  SERVER_UNAVAILABLE: 3,
  BAD_USER_NAME_OR_PASSWORD: 4,
  NOT_AUTHORIZED: 5,
} as const;

/** SUBACK's one failure code in 3.1.1 (section 3.9.3); 3.1 has none. */
export const SUBACK_FAILURE_3 = 0x80;

/** Reason codes of 0x80 and above indicate failure (section 2.4). */
export const isFailure = (reasonCode: number): boolean => reasonCode >= 0x80;

/** The return codes of a 3.1.1 CONNACK, and the MQTT 5 failure codes (table 2-6). */
const REASON_NAMES: Readonly<Record<number, string>> = {
  1: 'Unacceptable protocol version',
  2: 'Identifier rejected',
  3: 'Server unavailable',
  4: 'Bad user name or password',
  5: 'Not authorized',
  ...Object.fromEntries(
    `Unspecified error, Malformed packet, Protocol error, Implementation specific error, Unsupported protocol version,
    Client identifier not valid, Bad user name or password, Not authorized, Server unavailable, Server busy, Banned,
    Server shutting down, Bad authentication method, Keep alive timeout, Session taken over, Topic filter invalid,
    Topic name invalid, Packet identifier in use, Packet identifier not found, Receive Maximum exceeded,
    Topic alias invalid, Packet too large, Message rate too high, Quota exceeded, Administrative action,
    Payload format invalid, Retain not supported, QoS not supported, Use another server, Server moved,
    Shared subscriptions not supported, Connection rate exceeded, Maximum connect time,
    Subscription identifiers not supported, Wildcard subscriptions not supported`
      .split(/,\s+/)
      .map((name, index) => [0x80 + index, name]),
  ),
};

export function describeReason(code: number): string {
  return `${REASON_NAMES[code] ?? 'Reason code'} (0x${code.toString(16).padStart(2, '0')})`;
}

/** PUBACK and PUBREC reason codes (tables 3-4 and 3-5) by hub error. MQTT 3 disconnects instead [MQTT-3.3.5-2]. */
export const REASON_BY_ERROR: Readonly<Record<AppendRejection | TopicErrorCode, number>> = {
  'not-leader': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'fenced-epoch': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'unknown-epoch': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'not-enough-replicas': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'not-enough-replicas-after-append': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  timeout: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  storage: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'disk-full': REASON.QUOTA_EXCEEDED,
  'fenced-producer': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'fenced-coordinator': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  duplicate: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  gap: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'reused-sequence': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'invalid-transaction': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'too-large': REASON.QUOTA_EXCEEDED,
  'unknown-topic': REASON.TOPIC_NAME_INVALID,
  exists: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'invalid-name': REASON.TOPIC_NAME_INVALID,
  'invalid-partitions': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'invalid-replication-factor': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'invalid-config': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  limit: REASON.QUOTA_EXCEEDED,
  'internal-topic': REASON.TOPIC_NAME_INVALID,
  declared: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  conflict: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  'unknown-outcome': REASON.IMPLEMENTATION_SPECIFIC_ERROR,
};

/** A CONNACK user property. `explicit` means that every final refusal has a reason code, so silence is a temporary fault. */
export const REFUSALS_PROPERTY = 'polylog-refusals';
