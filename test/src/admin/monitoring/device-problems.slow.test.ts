// The problems that keep devices from connecting, on one node and as another node of a cluster lists them.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import tls from 'node:tls';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { firstAuthorityExpiry } from '../../../../protocols/net/authority-expiry.ts';
import { CertificateRejections } from '../../../../protocols/net/certificate-rejections.ts';
import { readTlsFiles } from '../../../../protocols/net/tls-files.ts';
import { createLocalCa, serverRequest } from '../../../../src/cli/init/local-ca.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect } from '../../../helpers/mqtt-operations.ts';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { credentials, listener } from '../../../protocols/mqtt/security/fixture.ts';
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
  const sendAlert = (description: number) => send(Buffer.from([21, 3, 3, 0, 2, 2, description]));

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
    await once(tls.connect({ ...options, maxVersion: 'TLSv1.2', ciphers: 'AES128-SHA' }), 'error');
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

it('keeps the latest addresses of rejected handshakes for 15 minutes', () => {
  const rejections = new CertificateRejections();
  for (let index = 0; index < 100; index++) rejections.add('cause', `a${index}`, index);
  expect(rejections.view(100).recent).toEqual([
    { cause: 'cause', addresses: ['a99', 'a98', 'a97', 'a96', 'a95'], hasMoreAddresses: true },
  ]);
  expect(rejections.view(16 * 60_000)).toEqual({ total: 100, recent: [] });
});
