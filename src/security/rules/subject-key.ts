// Compares X.500 names, by which Kafka's ACLs name certificate users.
import type { Principal } from '../../../protocols/port/index.ts';

const ATTRIBUTE = /(?:\\.|[^\\,])+/gs;
const TYPE_AND_VALUE = /^\s*([A-Za-z][\w-]*|\d+(?:\.\d+)+)=(.*?(?:\\.)?)\s*$/s;

/** Java writes these attributes as an OID and hexadecimal DER, and OpenSSL by name. */
const TYPE_BY_OID: Readonly<Record<string, string>> = {
  '1.2.840.113549.1.9.1': 'EMAILADDRESS',
  '2.5.4.4': 'SN',
  '2.5.4.5': 'SERIALNUMBER',
  '2.5.4.12': 'TITLE',
  '2.5.4.17': 'POSTALCODE',
  '2.5.4.42': 'GN',
};

/**
 * Returns the same key for each spelling of a name such as `CN=orders,OU=payments`, or undefined if the text is no such
 * name. Tools disagree on the order of the attributes, so it is ignored.
 */
export function subjectKey(name: string): string | undefined {
  if (!name.includes('=')) return undefined;
  const attributes: string[] = [];
  for (const [text] of name.matchAll(ATTRIBUTE)) {
    const [, type, value] = TYPE_AND_VALUE.exec(text) ?? [];
    if (type === undefined || value === undefined) return undefined;
    attributes.push(JSON.stringify([TYPE_BY_OID[type] ?? type.toUpperCase(), decodeValue(value)]));
  }
  return attributes.sort().join();
}

/** Whether a rule's user is the principal's name or certificate subject. */
export function namesPrincipal(user: string, { name, subject }: Principal): boolean {
  if (user === name) return true;
  if (subject === undefined) return false;
  const key = subjectKey(user);
  return key !== undefined && key === subjectKey(subject);
}

function decodeValue(value: string): string {
  // A tag and a one-byte length precede the text.
  if (/^#(?:[0-9a-f]{2}){2,129}$/i.test(value)) return Buffer.from(value.slice(5), 'hex').toString();
  return value.replace(/\\(.)/gs, '$1');
}
