// A hub with secured Kafka listeners, and a token endpoint. The users alice and carol may use the topic "allowed".
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { createCertificates } from '../helpers/certificates.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { createTokenIssuer } from '../protocols/kafka/security/token-issuer.ts';

export const PASSWORD = 'correct-horse';

export interface SecureKafkaHub {
  readonly directory: string;
  readonly caFile: string;
  /** PEM file with alice's certificate and key. */
  readonly identityFile: string;
  /** Addresses of the listeners, named after the mechanisms that they accept. */
  readonly brokers: Readonly<Record<'all' | 'scram' | 'mtls', string>>;
  /** Issues tokens for carol, who has no password. Those from /short expire in seconds, and those from /foreign have another audience. */
  readonly tokenUrl: string;
}

export async function withSecureKafkaHub(use: (hub: SecureKafkaHub) => Promise<void>): Promise<void> {
  const { path: directory, remove } = temporaryDirectory();
  const { caFile, server, client } = await createCertificates(directory);
  const { cert, key } = await client('alice');
  const identityFile = join(directory, 'alice.pem');
  await writeFile(identityFile, `${key}\n${cert}`);
  const tokens = await createTokenIssuer(directory);
  const address = async () => `127.0.0.1:${await freePort()}`;
  const brokers = { all: await address(), scram: await address(), mtls: await address() };
  const listener = (name: keyof typeof brokers, client_auth: string, ...auth: string[]) => ({
    name,
    protocol: 'kafka',
    bind: brokers[name],
    auth,
    tls: { ...server.files, client_auth },
  });
  const config = stringify({
    listener: [
      listener('all', 'request', 'plain', 'scram-sha-256', 'scram-sha-512', 'jwt', 'mtls'),
      listener('scram', 'none', 'scram-sha-512'),
      listener('mtls', 'require', 'mtls'),
    ],
    kafka: { group_initial_rebalance_delay: '0s' },
    security: { jwt: tokens.config, login_backoff_max: '0s' },
    topic: [
      { name: 'allowed', partitions: 1 },
      { name: 'denied', partitions: 1 },
    ],
    user: [
      { name: 'admin', password: PASSWORD, role: 'admin' },
      { name: 'alice', password: PASSWORD },
    ],
    access: ['alice', 'carol'].flatMap((user) => [
      { user, allow: ['read', 'write'], topic: 'allowed' },
      { user, allow: ['read'], group: 'readers' },
    ]),
  });
  const hub = await startHubProcess(directory, config, []);
  const endpoint = createServer(async ({ url }, response) => {
    response.end(
      await tokens.sign('carol', url === '/short' ? '5s' : '1h', url === '/foreign' ? 'other' : undefined),
    );
  });
  try {
    await once(endpoint.listen(0, '127.0.0.1'), 'listening');
    const tokenUrl = `http://127.0.0.1:${(endpoint.address() as AddressInfo).port}`;
    await use({ directory, caFile, identityFile, brokers, tokenUrl });
  } finally {
    endpoint.close();
    await hub.kill();
    remove();
  }
}
