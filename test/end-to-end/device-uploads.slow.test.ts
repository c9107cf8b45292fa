// An added device uploads a backlog at QoS 0, and does not wait for the hub. Its bucket holds 2,400 messages.
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket, publishPacket } from '../helpers/mqtt-operations.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { TEST_ACTOR } from '../helpers/secure-hub.ts';
import { passwordOf } from '../protocols/mqtt/server/security/credentials.ts';
import { credentials, listener } from '../protocols/mqtt/server/security/fixture.ts';
import { type ProblemSite, startSite } from '../src/admin/monitoring/problem-site.ts';
import { PATIENT } from './commands-fixture.ts';

const BUCKET = 2400;
const settings = (tls: string, ioThreads: number) => `
${listener('tls', `auth = ["plain"]\n${tls}`)}
[server]
io_threads = ${ioThreads}
[[quota]]
user = "@devices"
producer_message_rate = 4
[[access]]
user = "@devices"
allow = ["write"]
mqtt = "#"
`;

describe.each([
  ['one node', 0, 'mqtt'],
  ['one node', 0, 'tls'],
  ['one node', 1, 'tls'],
  ['a cluster', 0, 'tls'],
] as const)('on %s with %i I/O thread(s) and the listener %s', (mode, ioThreads, listenerName) => {
  let site: ProblemSite;
  let ca: string;
  beforeAll(async () => {
    const directory = temporaryDirectory();
    const certificates = await createCertificates(directory.path);
    ca = certificates.ca;
    site = await startSite(mode, settings(certificates.toml, ioThreads));
    return directory.remove;
  }, 60_000);
  afterAll(() => site.stop());

  /** In a cluster, `isElsewhere` selects another node. */
  async function connect(name: string, isElsewhere = false) {
    const port = site.port(listenerName, site.brokers.at(isElsewhere ? 0 : -1));
    const tcp = connectTcp(port, '127.0.0.1');
    const socket = listenerName === 'tls' ? connectTls({ socket: tcp, host: '127.0.0.1', ca }) : tcp;
    onTestFinished(() => void socket.destroy());
    const client = new RawMqtt(socket, 4);
    client.send(connectPacket(4, { ...credentials(name), clientId: name }));
    expect(await client.expect('connack')).toMatchObject({ returnCode: 0 });
    return Object.assign(client, { tcp });
  }

  /** Each device writes to the topic of its name. */
  async function upload(name: string, count: number) {
    const { users, topics } = site.hub;
    await users.put(TEST_ACTOR, name, { password: passwordOf(name), isDevice: true }, 'create');
    await topics.create({ name, partitions: 1, replicationFactor: -1, config: {} });
    if (mode === 'a cluster') await Promise.all(site.brokers.map(({ hub }) => hub.cluster.sync()));
    const device = await connect(name);
    const packet = device.encode(publishPacket(`${name}/level`, { qos: 0, payload: 'x'.repeat(100) }));
    await new Promise((resolve) => device.socket.write(Buffer.concat(Array(count).fill(packet)), resolve));
    return device;
  }

  const storedCount = (name: string) =>
    Math.max(...site.brokers.map(({ hub }) => hub.topics.partition(name, 0)?.highWatermark ?? 0));

  it.each([
    ['within', BUCKET - 100],
    ['beyond', BUCKET + 1500],
  ])('stores an upload %s the bucket, although the device connects again at once', async (name, count) => {
    const device = await upload(name, count);
    await once(device.socket.end(device.encode({ cmd: 'disconnect' })), 'finish');
    await connect(name, true);
    await expect.poll(() => storedCount(name), PATIENT).toBe(count);
    expect(await site.messages('publishes-lost')).toEqual([]);
  });

  it('stores an upload beyond the bucket when its connection is reset', async () => {
    const device = await upload('reset', BUCKET + 1500);
    device.send({ cmd: 'pingreq' });
    await device.expect('pingresp');
    expect(storedCount('reset')).toBeLessThan(BUCKET + 1000);
    device.tcp.resetAndDestroy();
    await expect.poll(() => storedCount('reset'), PATIENT).toBe(BUCKET + 1500);
  });

  it('bounds a device in a loop, and counts and names what it discards', async () => {
    const count = 3 * BUCKET;
    await upload('loop', count);
    await connect('loop', true);
    await expect.poll(() => site.messages('publishes-lost'), PATIENT).toHaveLength(1);
    const [problem] = await site.messages('publishes-lost');
    const lost = Number(/^client "loop" has lost (\d+) QoS 0 messages .* its quota/.exec(problem)?.[1]);
    expect(lost).toBeGreaterThan(BUCKET / 2);
    await expect.poll(() => storedCount('loop'), PATIENT).toBe(count - lost);
    expect(await site.metrics()).toContain(`polylog_mqtt_discarded_publishes_total{qos="0"} ${lost}\n`);
  });
});
