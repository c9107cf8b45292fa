// The text form of password hashes. Salts and keys are base64.
//
//   SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>   RFC 5803; one per mechanism, joined by a comma
//   $6$<salt>$<digest>                                          Mosquitto: SHA-512 of password and salt
//   $7$<iterations>$<salt>$<digest>                             Mosquitto: PBKDF2-HMAC-SHA-512
import type { ScramMechanism } from '../../../protocols/port/index.ts';

export interface ScramHash {
  readonly kind: ScramMechanism;
  readonly iterations: number;
  readonly salt: Buffer;
  readonly storedKey: Buffer;
  readonly serverKey: Buffer;
}

export interface MosquittoHash {
  readonly kind: 'mosquitto';
  /** Undefined for `$6$`. */
  readonly iterations: number | undefined;
  readonly salt: Buffer;
  readonly digest: Buffer;
}

export type PasswordHash = ScramHash | MosquittoHash;

export const SCRAM_MECHANISMS = ['scram-sha-256', 'scram-sha-512'] as const;
export const SCRAM_DIGESTS = {
  'scram-sha-256': { algorithm: 'sha256', bytes: 32 },
  'scram-sha-512': { algorithm: 'sha512', bytes: 64 },
} as const;

/** The minimum iteration count recommended by RFC 7677 §4. Kafka clients reject lower counts. */
export const SCRAM_ITERATIONS_MIN = 4096;
export const ITERATIONS_MAX = 1_000_000;
export const SALT_BYTES_MAX = 256;
export const HASH_RULE =
  "must be a SCRAM-SHA-256 or SCRAM-SHA-512 hash (RFC 5803), or Mosquitto's $6$ or $7$";
const TEXT_LENGTH_MAX = 2048;
const MOSQUITTO_DIGEST_BYTES = 64;

/** The text of each hash. SHA-256, which is cheaper to verify, comes first. */
export function splitHashes(text: string): string[] {
  return text.startsWith('$') ? [text] : text.split(',').sort();
}

/** Returns undefined if the text of a single hash is malformed. */
export function parseHash(text: string): PasswordHash | undefined {
  return text.startsWith('$') ? parseMosquitto(text) : parseScram(text);
}

/** Returns undefined if the text is malformed. The order is that of {@link splitHashes}. */
export function parseHashes(text: string): PasswordHash[] | undefined {
  if (text.length > TEXT_LENGTH_MAX) return undefined;
  const hashes = text.startsWith('$') ? [parseMosquitto(text)] : splitHashes(text).map(parseScram);
  if (!hashes.every((hash) => hash !== undefined)) return undefined;
  return new Set(hashes.map(({ kind }) => kind)).size === hashes.length ? hashes : undefined;
}

export function formatScramHashes(hashes: readonly ScramHash[]): string {
  const format = ({ kind, iterations, salt, storedKey, serverKey }: ScramHash): string =>
    `${kind.toUpperCase()}$${iterations}:${salt.toString('base64')}$${storedKey.toString('base64')}:${serverKey.toString('base64')}`;
  return hashes.map(format).join(',');
}

/** Accepts only canonical base64, because Node's decoder skips invalid characters. */
export function decodeBase64(text: string | undefined): Buffer | undefined {
  const bytes = Buffer.from(text ?? '', 'base64');
  return bytes.toString('base64') === text ? bytes : undefined;
}

function parseScram(text: string): ScramHash | undefined {
  const match = /^SCRAM-SHA-(256|512)\$([1-9]\d*):([^$:]+)\$([^$:]+):([^$:]+)$/.exec(text);
  if (match === null) return undefined;
  const kind = match[1] === '256' ? 'scram-sha-256' : 'scram-sha-512';
  const iterations = Number(match[2]);
  const [salt, storedKey, serverKey] = match.slice(3).map(decodeBase64);
  const { bytes } = SCRAM_DIGESTS[kind];
  if (iterations < SCRAM_ITERATIONS_MIN || iterations > ITERATIONS_MAX) return undefined;
  if (salt === undefined || salt.length > SALT_BYTES_MAX) return undefined;
  if (storedKey?.length !== bytes || serverKey?.length !== bytes) return undefined;
  return { kind, iterations, salt, storedKey, serverKey };
}

function parseMosquitto(text: string): MosquittoHash | undefined {
  const match = /^\$(?:6|7\$([1-9]\d*))\$([^$]+)\$([^$]+)$/.exec(text);
  if (match === null) return undefined;
  const iterations = match[1] === undefined ? undefined : Number(match[1]);
  const [salt, digest] = match.slice(2).map(decodeBase64);
  if (salt === undefined || digest?.length !== MOSQUITTO_DIGEST_BYTES) return undefined;
  return (iterations ?? 0) > ITERATIONS_MAX ? undefined : { kind: 'mosquitto', iterations, salt, digest };
}
