// Device passwords with 128 random bits, as 25 digits in base 36. Those for the hash `sha-512` end with a checksum, which
// tells them from a password that a person has chosen or edited, and that must be stretched.
import { createHash, randomBytes } from 'node:crypto';

/** Several firmwares and modems store no more. */
export const GENERATED_LENGTH_MAX = 30;
/** Generated passwords of 32 characters end with seven hexadecimal digits. */
const EARLIER_LENGTH = 32;
const RANDOM_BYTES = 16;
const RANDOM_DIGITS = 25;
const CHECKSUM_DIGITS = GENERATED_LENGTH_MAX - RANDOM_DIGITS;

export function generateDevicePassword(hash: 'scram' | 'sha-512'): string {
  const digits = inBase36(randomBytes(RANDOM_BYTES).toString('hex')).padStart(RANDOM_DIGITS, '0');
  return hash === 'scram' ? digits : withChecksum(digits, GENERATED_LENGTH_MAX);
}

export function isGeneratedPassword(password: string | Buffer): boolean {
  if (password.length !== GENERATED_LENGTH_MAX && password.length !== EARLIER_LENGTH) return false;
  const text = password.toString();
  return text === withChecksum(text.slice(0, RANDOM_DIGITS), password.length);
}

function withChecksum(digits: string, length: number): string {
  const digest = createHash('sha256').update(`polylog device ${digits}`).digest('hex');
  if (length === EARLIER_LENGTH) return digits + digest.slice(0, EARLIER_LENGTH - RANDOM_DIGITS);
  return digits + inBase36(digest.slice(0, 12)).padStart(CHECKSUM_DIGITS, '0').slice(-CHECKSUM_DIGITS);
}

function inBase36(hex: string): string {
  return BigInt(`0x${hex}`).toString(36);
}
