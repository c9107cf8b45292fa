// Describes certificates that expire soon, and handshakes in which a certificate was rejected.
import path from 'node:path';
import type { CertificateView, RejectionGroup } from '../../../protocols/port/index.ts';
import {
  CA_EXPIRY_HINT,
  describeExpiry,
  EXPIRY_WARNING_MS,
  RENEWAL_HINT,
} from '../../config/certificate-checks.ts';

/** Listeners usually share a certificate, so those with the same expiry get one message. */
export function expiringCertificates(views: readonly CertificateView[], nowMs: number): string[] {
  const namesByExpiry = new Map<number, string[]>();
  for (const { name, certificateExpiresAtMs: atMs } of views)
    if (atMs !== undefined && atMs > nowMs && atMs < nowMs + EXPIRY_WARNING_MS)
      namesByExpiry.set(atMs, [...(namesByExpiry.get(atMs) ?? []), `"${name}"`]);
  return [...namesByExpiry].map(
    ([atMs, names]) =>
      `the certificate of ${names.length > 1 ? 'listeners' : 'listener'} ${names.join(', ')} ${describeExpiry(atMs, nowMs)}; ${RENEWAL_HINT}`,
  );
}

export function expiringAuthorities(views: readonly CertificateView[], nowMs: number): Set<string> {
  return new Set(
    views
      .flatMap(({ authority }) => authority ?? [])
      .filter(({ expiresAtMs }) => expiresAtMs < nowMs + EXPIRY_WARNING_MS)
      .map(
        ({ name, file, expiresAtMs }) =>
          `the CA ${JSON.stringify(name)} in ${path.basename(file)} ${describeExpiry(expiresAtMs, nowMs)}; ${CA_EXPIRY_HINT}`,
      ),
  );
}

export function rejectionProblem(
  listener: string,
  { cause, addresses, hasMoreAddresses }: RejectionGroup,
): string {
  const sources = `${addresses.join(', ')}${hasMoreAddresses ? ' and other addresses' : ''}`;
  return `TLS handshakes from ${sources} failed on listener "${listener}": ${cause}`;
}
