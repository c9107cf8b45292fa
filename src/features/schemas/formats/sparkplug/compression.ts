// Eclipse Tahu's convention for a compressed payload: the `body` holds the real payload, and a metric names the codec.
import { unzipSync } from 'node:zlib';
import { quote } from '../limits.ts';
import { readPayload, type WirePayload } from './wire.ts';

export const COMPRESSED_UUID = 'SPBV1.0_COMPRESSED';

export class InflatedTooLarge extends RangeError {}

/** @throws Error if the payload is malformed or exceeds a limit */
export function readInflated(bytes: Uint8Array, inflatedBytesMax: number): WirePayload {
  const payload = readPayload(bytes);
  if (payload.uuid !== COMPRESSED_UUID) return payload;
  const { uuid: _, metrics, body = new Uint8Array(), ...envelope } = payload;
  const algorithm = String(metrics?.find(({ name }) => name === 'algorithm')?.scalar ?? 'DEFLATE');
  if (!/^(?:GZIP|DEFLATE)$/i.test(algorithm))
    throw new RangeError(`the payload is compressed with ${quote(algorithm)}, and not with GZIP or DEFLATE`);
  return { ...envelope, ...readPayload(inflate(body, inflatedBytesMax)) };
}

function inflate(body: Uint8Array, maxOutputLength: number): Buffer {
  try {
    return unzipSync(body, { maxOutputLength });
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ERR_BUFFER_TOO_LARGE')
      throw new InflatedTooLarge(`the decompressed payload exceeds ${maxOutputLength} bytes`);
    throw new RangeError(`the compressed payload is corrupt: ${message}`);
  }
}
