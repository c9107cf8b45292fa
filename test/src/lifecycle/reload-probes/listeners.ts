// Probes of `[[listener]]` and `[[bridge]]`, and the certificates that they use.
import { writeFileSync } from 'node:fs';
import { type ConnectionOptions, connect } from 'node:tls';
import type { IConnectPacket } from 'mqtt-packet';
import { expect, onTestFinished, vi } from 'vitest';
import { Bridge } from '../../../../protocols/mqtt/bridge/bridge.ts';
import type { BridgeOptions } from '../../../../protocols/port/index.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { startMockBroker } from '../../../helpers/mock-broker.ts';
import { certify } from '../../../helpers/pki.ts';
import { RawMqtt } from '../../../helpers/raw-mqtt.ts';
import {
  each,
  FILES,
  fileOf,
  POLL,
  type ProbedHub,
  type Probes,
  probe,
  publish,
  reasonOf,
  type Settings,
} from './probe.ts';

const certificates = await createCertificates(FILES);
const pump = await certificates.client('pump', { altNames: [{ type: 'dns', value: 'pump.example' }] });
writeFileSync(fileOf('other-ca.pem'), (await certify('other')).cert);

const LISTENER = {
  'listener.*.name': 'probe',
  'listener.*.protocol': 'mqtt',
  'listener.*.bind': '127.0.0.1:0',
};
const PLAIN = {
  ...LISTENER,
  'listener.*.auth': ['plain'],
  'user.*.name': 'ann',
  'user.*.password': 'first-password',
};
const TLS = {
  ...LISTENER,
  'access.*.user': 'pump',
  'access.*.allow': ['write'],
  'access.*.mqtt': 'plant/#',
  'listener.*.auth': ['mtls'],
  'listener.*.anonymous': true,
  'listener.*.tls.cert': certificates.server.files.cert,
  'listener.*.tls.key': certificates.server.files.key,
  'listener.*.tls.ca': certificates.caFile,
};

const connecting =
  (fields: Partial<IConnectPacket> = {}) =>
  (hub: ProbedHub) =>
  async () =>
    reasonOf(await hub.dial(fields, 'probe'));

/** Returns the result of a publish on a new TLS connection. */
const connectingWithTls = (options: ConnectionOptions) => (hub: ProbedHub) => async () => {
  const socket = connect({
    host: '127.0.0.1',
    port: hub.running.portOf('probe'),
    ca: certificates.ca,
    ...options,
  });
  onTestFinished(() => void socket.destroy());
  const client = new RawMqtt(socket, 5);
  client.version = 5;
  client.send({ cmd: 'connect', protocolVersion: 5, clientId: hub.newName() });
  return (await reasonOf(client)) === 'closed' ? 'closed' : publish(client, 'plant/a');
};

const ADMITTED = [0, 'closed'] as const;
const inMqttTests = (title: string) => ({ file: 'protocols/mqtt/reconfiguring.test.ts', title });
const inReloadTests = (title: string) => ({ file: 'src/lifecycle/reload.slow.test.ts', title });
const { cert, key } = pump;

export const LISTENER_PROBES: Probes = {
  'listener.*.auth': probe(
    [['plain'], ['scram-sha-256']],
    [0, 0x87],
    connecting({ username: 'ann', password: Buffer.from('first-password') }),
    PLAIN,
  ),
  'listener.*.anonymous': probe([true, false], [0, 0x87], connecting(), PLAIN),
  'listener.*.tls.ca': probe(
    [certificates.caFile, fileOf('other-ca.pem')],
    ADMITTED,
    connectingWithTls({ cert, key }),
    { ...TLS, 'listener.*.tls.client_auth': 'require', 'listener.*.anonymous': undefined },
  ),
  'listener.*.tls.min_version': probe(
    [undefined, 'TLSv1.3'],
    ADMITTED,
    connectingWithTls({ maxVersion: 'TLSv1.2' }),
    TLS,
  ),
  'listener.*.tls.ciphers': probe(
    [undefined, 'TLS_AES_256_GCM_SHA384'],
    ADMITTED,
    connectingWithTls({ ciphers: 'TLS_AES_128_GCM_SHA256' }),
    TLS,
  ),
  'listener.*.tls.client_auth': probe(['request', 'require'], ADMITTED, connectingWithTls({}), TLS),
  'listener.*.tls.client_name': probe(['cn', 'san-dns'], [0, 0x87], connectingWithTls({ cert, key }), TLS),
  'listener.*.tls.record_size_max': {
    file: 'end-to-end/tls-records.long.test.ts',
    title: 'a reload changes the record size of new connections',
  },
  'listener.*.tls.crl': {
    file: 'protocols/mqtt/server/security/revoked-certificate.slow.test.ts',
    title: 'a reload that revokes a certificate disconnects its clients with 0x87 and discards their wills',
  },
  ...each(
    ['listener.*.tls.cert', 'listener.*.tls.key'],
    inReloadTests('reports renewed certificate files as applied, once'),
  ),
  'listener.*.name': inReloadTests('adds and removes listeners without disconnecting clients of the others'),
  'listener.*.advertised': inReloadTests(
    'reloads topic defaults, the flush policy and the advertised address',
  ),
  'listener.*.hosts': { file: 'src/admin/server.slow.test.ts', title: 'applies a reloaded Host allowlist' },
  'listener.*.tcp_keepalive': {
    file: 'protocols/mqtt/device-limits.slow.test.ts',
    title: 'probes every idle client after a reloaded tcp_keepalive',
  },
  'listener.*.origins': inMqttTests('reloads the allowed WebSocket origins'),
  ...each(
    ['listener.*.proxy_trusted', 'listener.*.limits.connections', 'listener.*.limits.connect_rate'],
    inMqttTests("reloads a listener's connection limit, connect rate and trusted proxies"),
  ),
};

const subscribed: string[][] = [];
export const remote = await startMockBroker({
  subscribe: (filters) => {
    subscribed.push(filters);
    return filters.map(() => 1);
  },
});
export const tlsRemote = await startMockBroker({ tls: certificates.server });

export const BRIDGE = {
  'bridge.*.name': 'up',
  'bridge.*.url': `mqtt://127.0.0.1:${remote.port}`,
  'bridge.*.out': ['up/#'],
};
const TLS_BRIDGE = {
  'bridge.*.url': `mqtts://127.0.0.1:${tlsRemote.port}`,
  'bridge.*.tls.ca': certificates.caFile,
};

export async function bridgeIs(hub: ProbedHub, state = 'connected'): Promise<void> {
  await expect.poll(() => hub.running.broker.messaging?.bridges?.list(), POLL).toMatchObject([{ state }]);
}

/** Observes the bridge once it has connected. */
function connected(
  values: readonly [unknown, unknown],
  results: readonly [unknown, unknown],
  read: (hub: ProbedHub) => unknown,
  given: Settings = {},
) {
  return probe(values, results, (hub) => () => bridgeIs(hub).then(() => read(hub)), { ...BRIDGE, ...given });
}

const lastConnect = () => remote.connects.at(-1)!;

/** Publishes to `up/a` and `up/b`, and returns the first of the two that the remote broker receives. */
async function forward(hub: ProbedHub) {
  const [client, payload] = [await hub.mqtt(), hub.newName()];
  await publish(client, 'up/a', { payload: payload.padEnd(2000), retain: true });
  await publish(client, 'up/b', { payload });
  const find = () => remote.accepted.find((packet) => String(packet.payload).trim() === payload);
  await expect.poll(find, POLL).toBeDefined();
  return find()!;
}
const forwardedTopic = async (hub: ProbedHub) => (await forward(hub)).topic;

/** For settings whose effects have their own tests: the reload starts a new bridge, which reads all its settings. */
function restarted(
  values: readonly [unknown, unknown],
  result: readonly [unknown, unknown],
  read: (options: BridgeOptions) => unknown,
  given: Settings = {},
) {
  return probe(
    values,
    result,
    (hub) => async () => {
      const view = vi.spyOn(Bridge.prototype, 'view');
      try {
        await hub.running.broker.messaging?.bridges?.list();
        return read((view.mock.contexts.at(-1) as Bridge).options);
      } finally {
        view.mockRestore();
      }
    },
    { ...BRIDGE, ...given },
  );
}

const { files } = certificates.server;
const OTHER_FILES = { cert: fileOf('copy.pem'), key: fileOf('copy.key') };
writeFileSync(OTHER_FILES.cert, certificates.server.cert);
writeFileSync(OTHER_FILES.key, certificates.server.key, { mode: 0o600 });
const WITH_CERTIFICATE = { ...TLS_BRIDGE, 'bridge.*.tls.cert': files.cert, 'bridge.*.tls.key': files.key };
const same = (...values: [unknown, unknown]) => [values, values] as const;

export const BRIDGE_PROBES: Probes = {
  'bridge.*.name': connected(...same('up', 'cloud'), () => lastConnect().clientId.split('-').at(-1)),
  'bridge.*.client_id': connected(...same('a', 'b'), () => lastConnect().clientId),
  'bridge.*.user': connected(...same('a', 'b'), () => lastConnect().username),
  'bridge.*.password': connected(...same('a', 'b'), () => String(lastConnect().password), {
    'bridge.*.user': 'u',
  }),
  'bridge.*.clean_session': connected(...same(false, true), () => lastConnect().clean),
  'bridge.*.inflight_max': connected(...same(100, 7), () => lastConnect().properties?.receiveMaximum),
  'bridge.*.keepalive': connected(['60s', '90s'], [60, 90], () => lastConnect().keepalive),
  'bridge.*.protocol_version': connected(['5', '3.1.1'], [5, 4], () => lastConnect().protocolVersion),
  'bridge.*.bridge_flag': connected([true, false], [true, false], () => 'bridgeMode' in lastConnect(), {
    'bridge.*.protocol_version': '3.1.1',
  }),
  'bridge.*.in': connected(...same(['down/a'], ['down/b']), () => subscribed.at(-1)),
  'bridge.*.out': connected([['up/#'], ['up/b']], ['up/a', 'up/b'], forwardedTopic),
  'bridge.*.local_prefix': connected(['', 'up/'], ['up/a', 'a'], forwardedTopic, {
    'bridge.*.out': ['a', 'up/a'],
  }),
  'bridge.*.remote_prefix': connected(['', 'site/'], ['up/a', 'site/up/a'], forwardedTopic),
  'bridge.*.max_packet_size': connected(['1MiB', '1KiB'], ['up/a', 'up/b'], forwardedTopic),
  'bridge.*.qos': connected(...same(1, 0), async (hub) => (await forward(hub)).qos),
  'bridge.*.outgoing_retain': connected(...same(true, false), async (hub) => (await forward(hub)).retain),
  'bridge.*.url': restarted(...same(BRIDGE['bridge.*.url'], TLS_BRIDGE['bridge.*.url']), ({ url }) => url),
  'bridge.*.retained_check': restarted(...same(true, false), ({ retainedCheck }) => retainedCheck),
  'bridge.*.state_topic': restarted(...same('a', 'b'), ({ stateTopic }) => stateTopic),
  'bridge.*.store_and_forward': restarted(...same(false, true), ({ storeAndForward }) => storeAndForward),
  'bridge.*.rate_max': restarted(...same(0, 5), ({ rateMax }) => rateMax),
  'bridge.*.ack_timeout': restarted(['30s', '40s'], [30_000, 40_000], ({ ackTimeoutMs }) => ackTimeoutMs),
  'bridge.*.reconnect_delay_max': restarted(
    ['30s', '5s'],
    [30_000, 5000],
    ({ reconnectDelayMaxMs }) => reconnectDelayMaxMs,
  ),
  'bridge.*.tls.ca': restarted(
    ...same(certificates.caFile, fileOf('other-ca.pem')),
    ({ tls }) => tls?.ca,
    TLS_BRIDGE,
  ),
  'bridge.*.tls.cert': restarted(
    ...same(files.cert, OTHER_FILES.cert),
    ({ tls }) => tls?.cert,
    WITH_CERTIFICATE,
  ),
  'bridge.*.tls.key': restarted(...same(files.key, OTHER_FILES.key), ({ tls }) => tls?.key, WITH_CERTIFICATE),
  'bridge.*.tls.server_name': restarted(
    ...same(undefined, 'localhost'),
    ({ tls }) => tls?.serverName,
    TLS_BRIDGE,
  ),
  'bridge.*.tls.alpn': restarted(...same(undefined, 'mqtt'), ({ tls }) => tls?.alpn, TLS_BRIDGE),
};
