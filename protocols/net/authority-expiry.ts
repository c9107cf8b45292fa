// Finds the first of a listener's certificate authorities to expire.
import type { X509Certificate } from 'node:crypto';
import path from 'node:path';
import type { AuthorityExpiry, TlsOptions } from '../port/index.ts';
import { readCertificates, TlsFileError, type TlsFiles } from './tls-files.ts';

/** No setting names the CA that clients trust, but `polylog init` writes it here. */
export function issuerFileOf({ cert }: TlsOptions): string {
  return path.join(path.dirname(cert), 'ca.pem');
}

/** Covers `tls.ca` and the issuer of the listener's certificate. A CA that has been renewed counts with its later date. */
export function firstAuthorityExpiry(options: TlsOptions, files: TlsFiles): AuthorityExpiry | undefined {
  const issuerFile = issuerFileOf(options);
  return [
    ...expiriesOf(issuerFile, issuersIn(issuerFile, files.certificate)),
    ...(options.ca === undefined ? [] : expiriesOf(options.ca, files.authorities)),
  ].sort((left, right) => left.expiresAtMs - right.expiresAtMs)[0];
}

function expiriesOf(file: string, authorities: readonly X509Certificate[]): Iterable<AuthorityExpiry> {
  const latest = new Map<string, AuthorityExpiry>();
  for (const { subject = '', validTo } of authorities) {
    const expiresAtMs = Math.max(Date.parse(validTo), latest.get(subject)?.expiresAtMs ?? 0);
    latest.set(subject, { file, name: subject.replaceAll('\n', ', '), expiresAtMs });
  }
  return latest.values();
}

function issuersIn(file: string, certificate: X509Certificate): X509Certificate[] {
  try {
    return readCertificates(file).filter((authority) => certificate.checkIssued(authority));
  } catch (error) {
    // The listener does not need this file.
    if (error instanceof TlsFileError) return [];
    throw error;
  }
}
