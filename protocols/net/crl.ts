// Reads the issuer, next update and serial numbers of a certificate revocation list (RFC 5280 §5.1), for which Node has
// no API. OpenSSL verifies the list's signature at each handshake; these fields serve the connections that are open.
import type { X509Certificate } from 'node:crypto';

const TAG = { INTEGER: 0x02, UTC_TIME: 0x17, GENERALIZED_TIME: 0x18, SEQUENCE: 0x30, VERSION: 0xa0 } as const;

export interface Crl {
  /** Comparable with the names of {@link CertificateId}. */
  readonly issuer: string;
  /** Infinity if the list has no next update. */
  readonly expiresAtMs: number;
  readonly serialNumbers: ReadonlySet<string>;
}

export interface CertificateId {
  readonly issuer: string;
  readonly subject: string;
  readonly serialNumber: string;
}

interface DerElement {
  readonly tag: number;
  readonly content: Buffer;
}

/** @throws Error if the bytes are not a DER-encoded CRL */
export function parseCrl(der: Buffer): Crl {
  const [, issuer, thisUpdate, ...optional] = signedFields(der, TAG.INTEGER);
  if (!isTime(thisUpdate)) throw malformed();
  const nextUpdate = optional.find(isTime);
  const entries = optional.find(({ tag }) => tag === TAG.SEQUENCE);
  return {
    issuer: nameOf(issuer),
    expiresAtMs: nextUpdate === undefined ? Number.POSITIVE_INFINITY : timeOf(nextUpdate),
    serialNumbers: new Set((entries ? childrenOf(entries) : []).map((entry) => hexOf(childrenOf(entry)[0]))),
  };
}

export function certificateId({ raw }: X509Certificate): CertificateId {
  const [serialNumber, , issuer, , subject] = signedFields(raw, TAG.VERSION);
  return { issuer: nameOf(issuer), subject: nameOf(subject), serialNumber: hexOf(serialNumber) };
}

/** The fields of a TBSCertificate or TBSCertList, after the optional version. */
function signedFields(der: Buffer, versionTag: number): DerElement[] {
  const fields = childrenOf(childrenOf(readElements(der)[0])[0]);
  return fields[0]?.tag === versionTag ? fields.slice(1) : fields;
}

/** Ignores string types, case and repeated spaces, as OpenSSL does when it compares names. */
function nameOf(name: DerElement | undefined): string {
  const attributes = childrenOf(name).flatMap(childrenOf).map(childrenOf);
  const textOf = (value?: DerElement) => value?.content.toString().trim().replace(/\s+/g, ' ').toLowerCase();
  return JSON.stringify(attributes.map(([type, value]) => [hexOf(type), textOf(value)]));
}

function isTime(element: DerElement | undefined): boolean {
  return element?.tag === TAG.UTC_TIME || element?.tag === TAG.GENERALIZED_TIME;
}

/** Two-digit years are 1950 to 2049 (RFC 5280 §4.1.2.5.1). */
function timeOf({ tag, content }: DerElement): number {
  const text = content.toString();
  const century = tag === TAG.GENERALIZED_TIME ? '' : text < '50' ? '20' : '19';
  const atMs = Date.parse((century + text).replace(/^(\d{4})(..)(..)(..)(..)/, '$1-$2-$3T$4:$5:'));
  if (Number.isNaN(atMs)) throw malformed();
  return atMs;
}

function hexOf(element: DerElement | undefined): string {
  if (element === undefined) throw malformed();
  return element.content.toString('hex');
}

function childrenOf(element: DerElement | undefined): DerElement[] {
  if (element === undefined) throw malformed();
  return readElements(element.content);
}

function readElements(bytes: Buffer): DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at + 1] ?? 0;
    const lengthBytes = first > 0x7f ? first - 0x80 : 0;
    const start = at + 2 + lengthBytes;
    if (first === 0x80 || lengthBytes > 4 || start > bytes.length) throw malformed();
    const end = start + (lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    if (end > bytes.length) throw malformed();
    elements.push({ tag: bytes[at]!, content: bytes.subarray(start, end) });
    at = end;
  }
  return elements;
}

function malformed(): Error {
  return new Error('is not a certificate revocation list in PEM or DER format');
}
