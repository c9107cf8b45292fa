// Device passwords of 32 characters with 128 random bits. Those for the hash `sha-512` have 25 random digits in base 36
// and a checksum. The checksum tells them from a password that a person has chosen or edited, which must be stretched.
import { createHash, randomBytes } from 'node:crypto';

const RANDOM_BYTES = 16;
const RANDOM_DIGITS = 25;
const CHECKSUM_DIGITS = 7;

export function generateDevicePassword(hash: 'scram' | 'sha-512'): string {
  const hex = randomBytes(RANDOM_BYTES).toString('hex');
  if (hash === 'scram') return hex;
  return withChecksum(BigInt(`0x${hex}`).toString(36).padStart(RANDOM_DIGITS, '0'));
}

export function isGeneratedPassword(password: string | Buffer): boolean {
  if (password.length !== RANDOM_DIGITS + CHECKSUM_DIGITS) return false;
  const text = password.toString();
  return text === withChecksum(text.slice(0, RANDOM_DIGITS));
}

function withChecksum(digits: string): string {
  return (
    digits + createHash('sha256').update(`polylog device ${digits}`).digest('hex').slice(0, CHECKSUM_DIGITS)
  );
}
