// The error type of the embedded API.
import type * as z from 'zod';

/** Except for `closed`, these are the codes that the HTTP API returns for the same failures. */
const CODES = [
  'closed',
  'disk_full',
  'forbidden',
  'internal_topic',
  'invalid_request',
  'limit_reached',
  'not_found',
  'not_ready',
  'payload_too_large',
  'schema_mismatch',
  'storage',
] as const;

export type PolylogErrorCode = (typeof CODES)[number];

export interface RecordPosition {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

/** A failure of `produce`, `consume`, `publish`, `subscribe` or `offsets`. */
export class PolylogError extends Error {
  readonly code: PolylogErrorCode;
  /** Set when `produce` failed while writing: per input record, its position, or undefined if unconfirmed. */
  readonly positions: readonly (RecordPosition | undefined)[] | undefined;

  constructor(code: PolylogErrorCode, message: string, positions?: PolylogError['positions']) {
    super(message);
    this.name = 'PolylogError';
    this.code = code;
    this.positions = positions;
  }
}

/** Converts an admin API error to a PolylogError. A code without an equivalent becomes `storage`. */
export function fromAdminError(
  error: { readonly code: string; readonly message: string },
  positions?: PolylogError['positions'],
): PolylogError {
  return new PolylogError(CODES.find((code) => code === error.code) ?? 'storage', error.message, positions);
}

/** Validates an argument, for callers that have no type checker. */
export function parseArgument<T>(name: string, schema: z.ZodType<T>, value: unknown): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const { path, message } = result.error.issues[0]!;
  throw new PolylogError('invalid_request', `${[name, ...path].join('.')}: ${message}`);
}
