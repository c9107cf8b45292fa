// Takes a client's name from its certificate.
import { X509Certificate } from 'node:crypto';
import type { PeerCertificate } from 'node:tls';
import type { TlsOptions } from '../port/index.ts';

const SAN_PREFIXES = { 'san-dns': 'DNS:', 'san-uri': 'URI:', 'san-email': 'email:' } as const;

/** Returns undefined if the field is absent, or ambiguous because the subject has several common names. */
export function certificateName(
  { subject, subjectaltname = '' }: PeerCertificate,
  field: TlsOptions['clientName'],
): string | undefined {
  const commonName: unknown = subject?.CN;
  if (field === 'cn' || (field === undefined && commonName !== undefined))
    return typeof commonName === 'string' ? commonName : undefined;
  // Node writes a value with special characters as a JSON string, in which commas are escaped too.
  const entries = subjectaltname.split(', ');
  for (const prefix of field === undefined ? Object.values(SAN_PREFIXES) : [SAN_PREFIXES[field]]) {
    const value = entries.find((entry) => entry.startsWith(prefix))?.slice(prefix.length);
    if (value !== undefined) return value.startsWith('"') ? String(JSON.parse(value)) : value;
  }
  return undefined;
}

/** Returns the subject in the form of RFC 2253, as Kafka names certificate users. Node lists one escaped attribute per line. */
export function certificateSubject({ raw }: PeerCertificate): string | undefined {
  const subject: string | undefined = new X509Certificate(raw).subject;
  return subject?.split('\n').reverse().join(',');
}
