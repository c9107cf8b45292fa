import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { expect, onTestFinished, test } from 'vitest';
import { createCertificates } from '../../../../helpers/certificates.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { certify, revocationList } from '../../../../helpers/pki.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { credentials, listener, receive, USERS_AND_RULES } from './fixture.ts';

test('a reload that revokes a certificate disconnects its clients with 0x87 and discards their wills', async () => {
  const { path, remove } = temporaryDirectory();
  const { ca } = await createCertificates(path);
  const root = await certify('root');
  const pump = await certify('pump', { issuer: root });
  await writeFile(join(path, 'clients.pem'), root.cert);
  await writeFile(join(path, 'crl.pem'), await revocationList(root));
  const tls =
    'auth = ["mtls"]\ntls = { cert = "hub.pem", key = "hub.key", ca = "clients.pem", crl = "crl.pem" }';
  const config = [
    'topics.state_partitions = 1\n',
    listener('mqtts', tls),
    listener('wss', tls, 'mqtt-ws'),
    listener('plain', 'auth = ["plain"]'),
    USERS_AND_RULES,
  ].join('');
  const { port, reload, stop } = await startSecureHub(config, { directory: path });
  onTestFinished(() => stop().finally(remove));
  const watcher = await connect(port('plain'), credentials('root'));
  await publish(watcher, 'plant/start');
  await subscribe(watcher, 'plant/#');
  const will = { topic: 'plant/pump/will', payload: Buffer.from('gone') };
  const options = {
    cert: pump.cert,
    key: pump.key,
    ca,
    will,
    protocolVersion: 5,
    reconnectPeriod: 0,
  } as const;
  const clients = await Promise.all(
    ['mqtts', 'wss'].map((scheme) => connectAsync(`${scheme}://127.0.0.1:${port(scheme)}/mqtt`, options)),
  );
  const reasons = clients.map(
    (client) => new Promise((resolve) => client.once('disconnect', ({ reasonCode }) => resolve(reasonCode))),
  );

  await writeFile(join(path, 'crl.pem'), await revocationList(root, [pump]));
  expect(JSON.stringify(await reload(config))).toContain('listener.mqtts.tls.crl');
  expect(await Promise.all(reasons)).toEqual([0x87, 0x87]);
  await publish(await connect(port('plain'), credentials('root')), 'plant/end');
  expect(await receive(watcher)).toEqual(['plant/end']);
});
