// Generates a certificate authority, a server certificate for loopback and client certificates.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type CertificateRequest,
  createLocalCa,
  type KeyPair,
  serverRequest,
} from '../../src/cli/init/local-ca.ts';

/** `cert`, `key` and `ca` are PEM text, so the object can be spread into `tls.connect` options. */
export interface TestCertificate extends KeyPair {
  readonly ca: string;
  readonly files: { readonly cert: string; readonly key: string; readonly ca: string };
}

export interface TestCertificates {
  /** PEM text. */
  readonly ca: string;
  readonly caFile: string;
  readonly server: TestCertificate;
  /** A listener's `tls = { … }` line, which requests client certificates without requiring them. */
  readonly toml: string;
  client(name: string, request?: Partial<CertificateRequest>): Promise<TestCertificate>;
  /** Replaces the server's certificate and key files. */
  renew(request?: Partial<CertificateRequest>): Promise<TestCertificate>;
}

/** Writes ca.pem, hub.pem and hub.key to an existing directory. */
export async function createCertificates(directory: string): Promise<TestCertificates> {
  const authority = await createLocalCa(Date.now());
  const caFile = join(directory, 'ca.pem');
  await writeFile(caFile, authority.cert);
  const issue = async (name: string, request: CertificateRequest): Promise<TestCertificate> => {
    const pair = await authority.issue(request);
    const files = { cert: join(directory, `${name}.pem`), key: join(directory, `${name}.key`), ca: caFile };
    await writeFile(files.cert, pair.cert);
    await writeFile(files.key, pair.key, { mode: 0o600 });
    return { ...pair, ca: authority.cert, files };
  };
  const renew: TestCertificates['renew'] = (request) =>
    issue('hub', { ...serverRequest(['localhost', '127.0.0.1', '::1']), ...request });
  const server = await renew();
  const paths = Object.entries(server.files).map(([key, file]) => `${key} = ${JSON.stringify(file)}`);
  let clients = 0;
  return {
    ca: authority.cert,
    caFile,
    server,
    toml: `tls = { ${paths.join(', ')}, client_auth = "request" }`,
    client: (name, request) =>
      issue(`client-${++clients}`, {
        usage: 'clientAuth',
        subject: [{ CN: [name] }],
        altNames: [],
        ...request,
      }),
    renew,
  };
}
