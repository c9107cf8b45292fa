import type { Random } from '../port/index.ts';
import { REASON } from './reason-codes.ts';

/** An error that closes a connection with an MQTT 5 reason code. Thrown by decoders and handlers. */
export class MqttError extends Error {
  readonly code: string;
  readonly reasonCode: number;

  constructor(code: string, reasonCode: number, message: string) {
    super(message);
    this.name = 'MqttError';
    this.code = code;
    this.reasonCode = reasonCode;
  }
}

/** The packet cannot be parsed (section 4.13.1). */
export function malformed(message: string): MqttError {
  return new MqttError('malformed-packet', REASON.MALFORMED_PACKET, message);
}

/** The packet parses, but its content or timing violates the protocol (section 4.13.1). */
export function protocolError(message: string): MqttError {
  return new MqttError('protocol-error', REASON.PROTOCOL_ERROR, message);
}

export function notAuthorized(message: string): MqttError {
  return new MqttError('not-authorized', REASON.NOT_AUTHORIZED, message);
}

export function unavailableError(message: string): MqttError {
  return new MqttError('unavailable', REASON.SERVER_UNAVAILABLE, message);
}

/** Closes a connection so that the client repeats its unanswered packets. */
export function busyError(message: string): MqttError {
  return new MqttError('refused', REASON.SERVER_BUSY, message);
}

/** The time until a {@link busyError} while a fault lasts. It spaces a fleet's reconnections, and delivery continues meanwhile. */
export function closeDelayMs(random: Random): number {
  return 5000 + random.below(5000);
}

export function abandonedError(): MqttError {
  return unavailableError('The client has closed the connection');
}

/** Section 3.14.2.1. MQTT 3 connections are just closed. */
export function disconnectedByAdmin(): MqttError {
  return new MqttError(
    'administrative-action',
    REASON.ADMINISTRATIVE_ACTION,
    'Disconnected by an administrator',
  );
}

/** Whether a state table failed only because its partition is moving or reopening; see `StateTable.read`. */
export function isStateClosed(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'closed';
}
