// Checks a listener's certificate against the ca.pem beside it, which is the file that clients are given.
import type { X509Certificate } from 'node:crypto';
import path from 'node:path';
import type { CaFileView, TlsOptions } from '../port/index.ts';
import { isIssuedBy, withIssuers } from './client-trust.ts';
import { readCertificates, TlsFileError, type TlsFiles } from './tls-files.ts';

/** The start of the subject of every CA from `polylog init`. */
export const LOCAL_CA_PREFIX = 'CN=Polylog local CA';

/** No setting names the CA that clients trust, but `polylog init` writes it here. */
export function issuerFileOf({ cert }: TlsOptions): string {
  return path.join(path.dirname(cert), 'ca.pem');
}

/** Empty if the file is missing or invalid, because the listener does not need it. */
export function readIssuerFile(options: TlsOptions): X509Certificate[] {
  try {
    return readCertificates(issuerFileOf(options));
  } catch (error) {
    if (error instanceof TlsFileError) return [];
    throw error;
  }
}

/** Undefined if there is no ca.pem. */
export function caFileView(options: TlsOptions, { chains }: TlsFiles): CaFileView | undefined {
  const authorities = readIssuerFile(options);
  if (authorities.length === 0) return undefined;
  const file = issuerFileOf(options);
  const hasLocalCa = authorities.some(({ subject }) => subject?.startsWith(LOCAL_CA_PREFIX));
  return {
    file,
    certificateFile: options.cert,
    pem: authorities.join(''),
    hasIssuer: chains.every((chain) => leadsTo(chain, authorities)),
    isForClientCertificates: file === options.ca && !hasLocalCa,
  };
}

/** Whether clients that hold the file reject the certificate. An owner's own `tls.ca` may have the same name by chance. */
export function isMismatched(view: CaFileView, allListeners: readonly (CaFileView | undefined)[]): boolean {
  return (
    !view.hasIssuer &&
    !allListeners.some((other) => other?.file === view.file && other.isForClientCertificates)
  );
}

/** Whether a client that trusts `authorities` finds a path to one of them from the first certificate of `chain`. */
export function leadsTo(chain: readonly X509Certificate[], authorities: readonly X509Certificate[]): boolean {
  const [first] = chain;
  if (first === undefined) return false;
  return withIssuers(first, chain).some((certificate) =>
    authorities.some((ca) => ca.raw.equals(certificate.raw) || isIssuedBy(certificate, ca)),
  );
}
