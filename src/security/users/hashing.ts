// Computes and verifies password hashes. PBKDF2 runs on the thread pool.
import { createHash, createHmac, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import type { SaltedPassword, ScramMechanism } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { runLongJob } from '../../../storage/base/thread-pool.ts';
import { isGeneratedPassword } from '../../config/definitions/generated-passwords.ts';
import {
  formatScramHashes,
  type PasswordHash,
  SCRAM_DIGESTS,
  SCRAM_ITERATIONS_MIN,
  SCRAM_MECHANISMS,
  type ScramHash,
} from '../../config/definitions/password-hashes.ts';

export const SALT_BYTES = 16;

export type ScramParameters = Pick<ScramHash, 'kind' | 'salt' | 'iterations'>;

const pbkdf2Async = promisify(pbkdf2);

function deriveKey(...parameters: Parameters<typeof pbkdf2Async>): Promise<Buffer> {
  return runLongJob(() => pbkdf2Async(...parameters));
}

/**
 * Returns a `password_hash` value that serves password logins and both SCRAM mechanisms.
 * @param reused the salts and iteration counts to use instead of new ones
 */
export async function hashPassword(
  password: string,
  iterations = SCRAM_ITERATIONS_MIN,
  reused: readonly ScramParameters[] = [],
): Promise<string> {
  const hashes: ScramHash[] = [];
  for (const kind of SCRAM_MECHANISMS) {
    const parameters = reused.find((old) => old.kind === kind) ?? {
      kind,
      iterations,
      salt: randomBytes(SALT_BYTES),
    };
    hashes.push(await deriveScramHash(password, parameters));
  }
  return formatScramHashes(hashes);
}

/** As in Kafka, the password's UTF-8 bytes are used without SASLprep. */
export async function deriveScramHash(
  password: string | Buffer,
  { kind, salt, iterations }: ScramParameters,
): Promise<ScramHash> {
  const { algorithm, bytes } = SCRAM_DIGESTS[kind];
  const saltedPassword = await deriveKey(password, salt, iterations, bytes, algorithm);
  return scramHashOf(kind, { salt, iterations, saltedPassword });
}

/** Derives StoredKey and ServerKey from a salted password (RFC 5802 §3). */
export function scramHashOf(
  kind: ScramMechanism,
  { salt, iterations, saltedPassword }: SaltedPassword,
): ScramHash {
  const { algorithm } = SCRAM_DIGESTS[kind];
  const clientKey = createHmac(algorithm, saltedPassword).update('Client Key').digest();
  const serverKey = createHmac(algorithm, saltedPassword).update('Server Key').digest();
  return { kind, salt, iterations, storedKey: createHash(algorithm).update(clientKey).digest(), serverKey };
}

export async function verifyPassword(password: Buffer, hash: PasswordHash): Promise<boolean> {
  if (hash.kind !== 'mosquitto') {
    return timingSafeEqual((await deriveScramHash(password, hash)).storedKey, hash.storedKey);
  }
  const digest =
    hash.iterations === undefined
      ? saltedDigest(password, hash.salt)
      : await deriveKey(password, hash.salt, hash.iterations, hash.digest.length, 'sha512');
  return timingSafeEqual(digest, hash.digest);
}

/** 128 random bits need no stretching. The result has Mosquitto's format. */
export function hashGeneratedPassword(password: string): string {
  assert(isGeneratedPassword(password), 'only a generated password gets a fast hash');
  const salt = randomBytes(SALT_BYTES);
  return `$6$${salt.toString('base64')}$${saltedDigest(password, salt).toString('base64')}`;
}

function saltedDigest(password: string | Buffer, salt: Buffer): Buffer {
  return createHash('sha512').update(password).update(salt).digest();
}

/** API tokens contain 256 random bits, so they need neither a salt nor stretching. */
export function hashToken(token: string): string {
  return createHash('sha256').update(token).digest('base64');
}
