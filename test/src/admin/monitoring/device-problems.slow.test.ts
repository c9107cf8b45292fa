// The problems of devices that cannot connect or that write too much, on one node and as another node of a cluster lists them.

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { firstAuthorityExpiry } from '../../../../protocols/net/authority-expiry.ts';
import { readTlsFiles } from '../../../../protocols/net/tls-files.ts';
import { createLocalCa, serverRequest } from '../../../../src/cli/init/local-ca.ts';
import { hashPassword } from '../../../../src/security/users/hashing.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, publish } from '../../../helpers/mqtt-operations.ts';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import { credentials, listener } from '../../../protocols/mqtt/server/security/fixture.ts';
import { MODES, type ProblemSite, startSite } from './problem-site.ts';

const DAY_MS = 86_400_000;
const ALERTS = { handshakeFailure: 40, badCertificate: 42, unknownCa: 48 };

const directory = temporaryDirectory();
afterAll(() => directory.remove());
const ca = await createLocalCa(Date.now() - 3640 * DAY_MS);
const pair = await ca.issue({ ...serverRequest(['127.0.0.1']), expiresAtMs: Date.now() + DAY_MS });
const [certFile, keyFile] = Object.entries({
  'hub.pem': pair.cert,
  'hub.key': pair.key,
  'ca.pem': ca.cert,
}).map(([name, text]) => {
  writeFileSync(join(directory.path, name), text);
  return JSON.stringify(join(directory.path, name));
});
const TLS = `auth = ["plain"]\ntls = { cert = ${certFile}, key = ${keyFile} }`;

describe.each(MODES)('%s', (mode) => {
  let site: ProblemSite;
  beforeAll(async () => {
    site = await startSite(mode, listener('tls', TLS) + listener('wss', TLS, 'mqtt-ws'));
    return site.stop;
  }, 60_000);

  const send = (bytes: Buffer | string) =>
    new Promise((resolve) =>
      net
        .connect(site.port('tls'), '127.0.0.1')
        .on('error', () => {})
        .on('close', resolve)
        .resume()
        .end(bytes),
    );
  // Node's own client sends no alert when it rejects a certificate.
  async function sendAlert(description: number): Promise<void> {
    const socket = net.connect(site.port('tls'), '127.0.0.1');
    const helloOnly = new Duplex({ read() {}, write: (bytes, _, done) => socket.write(bytes, done) });
    const client = tls.connect({ socket: helloOnly });
    await once(socket, 'data');
    await once(socket.end(Buffer.from([21, 3, 3, 0, 2, 2, description])), 'close');
    client.destroy();
  }

  it('warns once for each node of a certificate and a CA that expire soon', async () => {
    const onEachNode = (pattern: RegExp) => site.brokers.map(() => expect.stringMatching(pattern));
    expect(await site.messages('certificate-expiring')).toEqual(
      onEachNode(/listeners "tls", "wss" expires at .*init --renew/),
    );
    expect(await site.messages('ca-expiring')).toEqual(onEachNode(/Polylog local CA.* in ca.pem expires at/));
    expect(await site.metrics()).toContain('polylog_tls_ca_expiry_timestamp_seconds{listener="tls"}');
  });

  it('names the clients that reject the certificate, but no port scan or health check', async () => {
    for (const probe of ['', 'GET / HTTP/1.1\r\n\r\n', '\x16\x03\x01\x00\x04junk']) await send(probe);
    await sendAlert(ALERTS.handshakeFailure);
    const options = { host: '127.0.0.1', port: site.port('tls'), ca: ca.cert };
    const healthCheck = tls.connect(options, () => healthCheck.destroy());
    await once(healthCheck, 'close');
    await sendAlert(ALERTS.unknownCa);
    await sendAlert(ALERTS.badCertificate);
    await expect
      .poll(() => site.messages('tls-handshakes-failing'))
      .toEqual([
        expect.stringMatching(/from 127.0.0.1 failed on listener "tls": .*not trust the hub's CA/),
        expect.stringMatching(/from 127.0.0.1 .*its clock is set/),
      ]);
    expect(await site.metrics()).toContain('polylog_tls_certificate_rejections_total{listener="tls"} 2\n');
  });

  it('holds a device in a loop to its quota and names it, while another device writes', async () => {
    const { users, quotas } = site.hub;
    await quotas.alter(TEST_ACTOR, { user: '@devices' }, new Map([['producer_byte_rate', 100]]));
    const [loop, healthy] = await Promise.all(
      ['loop', 'healthy'].map(async (name) => {
        await users.put(TEST_ACTOR, name, { password: passwordOf(name), isDevice: true }, 'create');
        return connect(site.port('mqtt'), { ...credentials(name), clientId: name });
      }),
    );
    await publish(loop, 'plant/loop', { payload: Buffer.alloc(100_000) });
    const delayed = publish(loop, 'plant/loop');
    await expect.poll(site.metrics).toMatch(/quota_throttles_total\{quota="producer_byte_rate"\} 1/);
    expect(await publish(healthy, 'plant/healthy')).toBeLessThan(0x80);
    expect(await site.messages('writer-throttled')).toEqual([]);

    // Only the quotas' clock skips, because a cluster's leases would expire.
    const { clock } = quotas;
    quotas.clock = { monotonic: () => clock.monotonic() + 61_000 };
    expect(await site.messages('writer-throttled')).toEqual([
      expect.stringMatching(/^user "loop" has been held to its producer_byte_rate of 100 /),
    ]);
    expect(await site.metrics()).toContain('polylog_quota_throttled_writers 1\n');
    await quotas.alter(TEST_ACTOR, { user: 'loop' }, new Map([['producer_byte_rate', 1e6]]));
    expect(await delayed).toBeLessThan(0x80);
    expect(await site.messages('writer-throttled')).toEqual([]);
  });

  it('names the heaviest writers of all protocols and nodes when a disk is low', async () => {
    const value = 'x'.repeat(700_000);
    const bob = await connect(site.port('mqtt'), credentials('bob'));
    for (let count = 0; count < 3; count++) await publish(bob, 'plant/bob', { payload: Buffer.from(value) });
    expect((await site.post('/api/v1/topics/plant/records', { value })).ok).toBe(true);
    await site.hub.users.put(
      TEST_ACTOR,
      'etl',
      { passwordHash: await hashPassword('secret'), role: 'operator' },
      'create',
    );
    await Promise.all(site.brokers.map(({ hub }) => hub.cluster.sync()));
    const producer = new Kafka({
      brokers: [`127.0.0.1:${site.port('kafka')}`],
      sasl: { mechanism: 'plain', username: 'etl', password: 'secret' },
      logLevel: logLevel.NOTHING,
    }).producer({ createPartitioner: Partitioners.DefaultPartitioner });
    await producer.connect();
    await producer.send({ topic: 'plant', messages: [{ value }] }).finally(() => producer.disconnect());

    const full = vi
      .spyOn(site.brokers[0].hub, 'diskSpace')
      .mockResolvedValue({ totalBytes: 2 ** 31, usableBytes: 0 });
    onTestFinished(() => full.mockRestore());
    const message = (await site.messages('disk-low')).find((text) => text.includes('has 0.0 MiB'));
    expect(message).toMatch(
      /heaviest writers: .*user "bob"( on node 3)? \(about (1.9|2.0|2.1) MiB.*user "root"/,
    );
    expect(message).toContain('user "etl"');
  });

  it('reports a valid login that is refused for its client ID, until a rule allows it', async () => {
    const allow = (name: string) =>
      site.hub.rules.add(TEST_ACTOR, [
        { user: 'alice', effect: 'allow', operations: ['write'], kind: 'client-id', name, prefixed: false },
      ]);
    await allow('alice');
    const client = await connect(site.port('mqtt'), { ...credentials('alice'), clientId: 'esp32' });
    expect(client.connack.reasonCode).toBe(0x87);
    expect(await site.messages('mqtt-access-denied')).toEqual([
      'client "esp32" of user "alice" was denied: no rule allows write on client-id "esp32"',
    ]);
    expect(await site.metrics()).toContain('polylog_access_denied_mqtt_total 1\n');
    await allow('esp32');
    expect(await site.messages('mqtt-access-denied')).toEqual([]);
  });
});

it('ignores a ca.pem that did not issue the certificate, unless it is tls.ca', async () => {
  const other = temporaryDirectory();
  onTestFinished(() => other.remove());
  const { files } = (await createCertificates(other.path)).server;
  writeFileSync(files.ca, ca.cert);
  const expiryOf = (options) => firstAuthorityExpiry(options, readTlsFiles(options))?.expiresAtMs;
  expect(expiryOf({ ...files, ca: undefined })).toBeUndefined();
  expect(expiryOf(files)).toBeLessThan(Date.now() + 11 * DAY_MS);
});
