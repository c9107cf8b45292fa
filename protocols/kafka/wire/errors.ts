// Errors from encoding and decoding the wire protocol.

export type WireErrorCode =
  /** The bytes violate the schema, for example with an invalid length, null or varint. */
  | 'malformed'
  /** Decoding would exceed the request's memory budget. */
  | 'too-large'
  | 'unsupported-version'
  /** The value cannot be written: out of the type's range, or set in a field that the version lacks. */
  | 'unrepresentable';

export class WireError extends Error {
  readonly code: WireErrorCode;

  constructor(code: WireErrorCode, message: string) {
    super(message);
    this.name = 'WireError';
    this.code = code;
  }
}

export function malformed(message: string): WireError {
  return new WireError('malformed', message);
}

export function unrepresentable(message: string): WireError {
  return new WireError('unrepresentable', message);
}
