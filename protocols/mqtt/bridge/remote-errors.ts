// The failures that a remote broker reports.

/** The remote broker or the network ended the connection, possibly because of the last packets sent. */
export class RemoteError extends Error {
  override readonly name = 'RemoteError';
  /** The reason code of the broker's DISCONNECT. */
  readonly reasonCode: number | undefined;

  constructor(message: string, reasonCode?: number) {
    super(message);
    this.reasonCode = reasonCode;
  }
}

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

/** Connecting to a host with several addresses fails with an AggregateError that has no message. */
export function describeError(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(describeError).join('; ');
  return error instanceof Error ? error.message : String(error);
}
