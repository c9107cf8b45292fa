// A minimal certificate authority with ECDSA P-256 or RSA keys.
import 'reflect-metadata';
import { KeyObject, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import * as x509 from '@peculiar/x509';

const ALGORITHMS = {
  ecdsa: { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' },
  // Larger keys need more memory than some microcontrollers have.
  rsa: {
    name: 'RSASSA-PKCS1-v1_5',
    modulusLength: 2048,
    publicExponent: new Uint8Array([1, 0, 1]),
    hash: 'SHA-256',
  },
};
const DAY_MS = 86_400_000;
const CA_VALIDITY_DAYS = 3650;
/** Apple's platforms reject server certificates that are valid for more than 825 days. */
const CERTIFICATE_VALIDITY_DAYS = 730;

/** A certificate and its private key, in PEM format. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

export type KeyType = keyof typeof ALGORITHMS;
type Usage = 'serverAuth' | 'clientAuth';

export interface CertificateRequest {
  readonly usage: Usage | readonly Usage[];
  readonly subject: x509.JsonName;
  readonly altNames: x509.JsonGeneralNames;
  readonly expiresAtMs?: number;
}

export interface LocalCa extends KeyPair {
  issue(request: CertificateRequest): Promise<KeyPair>;
}

export function serverRequest(hosts: readonly string[]): CertificateRequest {
  const altNames = hosts.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const);
  return { usage: 'serverAuth', subject: [{ CN: ['Polylog'] }], altNames };
}

export async function createLocalCa(nowMs: number, keyType: KeyType = 'ecdsa'): Promise<LocalCa> {
  const algorithm = ALGORITHMS[keyType];
  const generateKeys = () => webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  // Cipher suites with RSA key exchange encrypt to the certificate's key.
  const keyUsage =
    x509.KeyUsageFlags.digitalSignature | (keyType === 'rsa' ? x509.KeyUsageFlags.keyEncipherment : 0);
  const caKeys = await generateKeys();
  // Backdated for clients whose clocks are behind.
  const commonFields = { signingAlgorithm: algorithm, notBefore: new Date(nowMs - DAY_MS) };
  const keyId = await x509.SubjectKeyIdentifierExtension.create(caKeys.publicKey);
  const ca = await x509.X509CertificateGenerator.createSelfSigned({
    ...commonFields,
    name: `CN=Polylog local CA ${keyId.keyId.slice(0, 8)}`,
    keys: caKeys,
    notAfter: new Date(nowMs + CA_VALIDITY_DAYS * DAY_MS),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      keyId,
    ],
  });
  return {
    ...toPem(ca, caKeys),
    async issue({ usage, subject, altNames, expiresAtMs = nowMs + CERTIFICATE_VALIDITY_DAYS * DAY_MS }) {
      const keys = await generateKeys();
      const certificate = await x509.X509CertificateGenerator.create({
        ...commonFields,
        subject,
        issuer: ca.subjectName,
        publicKey: keys.publicKey,
        signingKey: caKeys.privateKey,
        notAfter: new Date(expiresAtMs),
        extensions: [
          new x509.BasicConstraintsExtension(false, undefined, true),
          new x509.KeyUsagesExtension(keyUsage, true),
          new x509.ExtendedKeyUsageExtension([usage].flat().map((name) => x509.ExtendedKeyUsage[name])),
          new x509.AuthorityKeyIdentifierExtension(keyId.keyId),
          await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
          ...(altNames.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(altNames)]),
        ],
      });
      return toPem(certificate, keys);
    },
  };
}

function toPem(certificate: x509.X509Certificate, { privateKey }: webcrypto.CryptoKeyPair): KeyPair {
  const key = KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString();
  return { cert: `${certificate.toString('pem')}\n`, key };
}
