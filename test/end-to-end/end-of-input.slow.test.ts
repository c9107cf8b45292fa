// A Kafka client that closes its connection while its requests still wait.
import { once } from 'node:events';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { startCluster } from '../helpers/cluster.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { recordBatch } from '../helpers/raw-kafka.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { api, fetchOf, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { PATIENT } from './commands-fixture.ts';

const PASSWORD = 'correct horse battery';
const COUNT = 1000;
const LONG_MS = 300_000;

const settings = (tls: string, ioThreads: number) => `
[kafka]
group_initial_rebalance_delay = "0s"
[server]
io_threads = ${ioThreads}
[[listener]]
name = "tcp"
protocol = "kafka"
bind = "127.0.0.1:0"
auth = ["plain"]
[[listener]]
name = "tls"
protocol = "kafka"
bind = "127.0.0.1:0"
auth = ["plain"]
${tls}
${['backend', 'slow-tcp', 'slow-tls'].map((name) => `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"`).join('\n')}
${['topic', 'group'].map((kind) => `[[access]]\nuser = "*"\nallow = ["all"]\n${kind} = "*"`).join('\n')}
`;
const QUOTAS = ['slow-tcp', 'slow-tls']
  .map((user) => `[[quota]]\nuser = "${user}"\nproducer_message_rate = 1\n`)
  .join('');

interface Running {
  readonly brokers: readonly Broker[];
  reload(toml: string): Promise<unknown>;
  stop(): Promise<void>;
}

async function start(nodeCount: number, toml: string): Promise<Running> {
  if (nodeCount === 1) return startSecureHub(toml).then((node) => ({ ...node, brokers: [node.broker] }));
  const options = (text: string) => ({ toml: `anonymous = true\n${text}` });
  const cluster = await startCluster(options(toml));
  return {
    brokers: cluster.nodes.map(({ broker }) => broker),
    reload: (text) =>
      Promise.all(
        cluster.nodes.map(({ broker, nodeId }) =>
          broker.reconfigure(cluster.configOf(nodeId, options(text))),
        ),
      ),
    stop: () => cluster.stop(),
  };
}

describe.each([
  [1, 0],
  [1, 1],
  [3, 0],
])('with %i node(s) and %i I/O thread(s)', (nodeCount, ioThreads) => {
  let running: Running;
  let toml: string;
  let ca: string;
  let topicCount = 0;
  beforeAll(async () => {
    const directory = temporaryDirectory();
    const certificates = await createCertificates(directory.path);
    ca = certificates.ca;
    toml = settings(certificates.toml, ioThreads);
    running = await start(nodeCount, toml);
    return directory.remove;
  }, 60_000);
  afterAll(() => running.stop());

  describe.each(['tcp', 'tls'])('over %s', (listener) => {
    const viewOn = (broker: Broker) => broker.listeners().find(({ name }) => name === listener)!;

    async function logIn(broker: Broker, user = 'backend'): Promise<KafkaSocket> {
      const { port } = viewOn(broker);
      const client =
        listener === 'tcp'
          ? await KafkaSocket.open(port)
          : new KafkaSocket(connectTls({ port, host: '127.0.0.1', ca }));
      onTestFinished(() => void client.socket.destroy());
      await client.request(api.saslHandshake, 1, { mechanism: 'PLAIN' });
      const authBytes = Buffer.from(`\0${user}\0${PASSWORD}`);
      expect(await client.request(api.saslAuthenticate, 1, { authBytes })).toMatchObject({ errorCode: 0 });
      return client;
    }

    /** Connects to the leader of a new topic. */
    async function open(user?: string) {
      const name = `topic-${topicCount++}`;
      await running.brokers[0]!.hub.topics.create({ name, partitions: 1, replicationFactor: -1, config: {} });
      const findLeader = () => running.brokers.find(({ hub }) => hub.topics.partition(name, 0)?.isLeader);
      await expect.poll(() => findLeader() !== undefined, PATIENT).toBe(true);
      const broker = findLeader()!;
      const client = await logIn(broker, user);
      const storedCount = () => broker.hub.topics.partition(name, 0)!.highWatermark;
      return {
        name,
        broker,
        client,
        storedCount,
        produces(valueBytes = 1): Buffer[] {
          const batch = recordBatch([{ key: null, value: Buffer.alloc(valueBytes), headers: [] }]);
          return Array(COUNT).fill(client.frame(api.produce, 7, produceOf(name, batch, { acks: 0 })));
        },
        /** Closes both directions, as the exit of a process does. */
        async sendAndClose(...frames: Buffer[]) {
          await once(client.socket.end(Buffer.concat(frames)), 'finish');
          client.socket.destroy();
        },
        async expectClosedWith(count: number, otherConnections = 0) {
          await expect.poll(storedCount, PATIENT).toBe(count);
          await expect.poll(() => viewOn(broker).connections, PATIENT).toBe(otherConnections);
        },
      };
    }

    it.each([1, 1000])('stores every complete acks=0 request of %i byte(s)', async (valueBytes) => {
      const { produces, sendAndClose, expectClosedWith } = await open();
      const frames = produces(valueBytes);
      await sendAndClose(...frames, frames[0]!.subarray(0, 20));
      await expectClosedWith(COUNT);
    });

    it('ends a waiting Fetch, and stores the requests behind it', async () => {
      const { name, client, produces, sendAndClose, expectClosedWith } = await open();
      const fetch = client.frame(api.fetch, 11, fetchOf(name, 0, { maxWaitMs: LONG_MS, minBytes: 1 << 20 }));
      await sendAndClose(fetch, fetch, ...produces(), fetch);
      await expectClosedWith(COUNT);
    });

    // In a cluster, the group's coordinator need not lead the topic.
    if (nodeCount === 1)
      it('does not wait for a JoinGroup, and stores the requests behind it', async () => {
        const { name, broker, client, produces, sendAndClose, expectClosedWith } = await open();
        const protocols = [{ name: 'range', metadata: Buffer.alloc(0) }];
        const join = {
          groupId: name,
          memberId: '',
          protocolType: 'test',
          protocols,
          sessionTimeoutMs: LONG_MS,
        };
        expect(await (await logIn(broker)).request(api.joinGroup, 0, join)).toMatchObject({ errorCode: 0 });
        await sendAndClose(client.frame(api.joinGroup, 0, join), ...produces());
        await expectClosedWith(COUNT, 1);
      });

    it('keeps applying a quota to the requests of a closed client', async () => {
      await running.reload(toml + QUOTAS);
      const slow = await open(`slow-${listener}`);
      await slow.sendAndClose(...slow.produces());
      const other = await open();
      await other.sendAndClose(...other.produces());
      await expect.poll(other.storedCount, PATIENT).toBe(COUNT);
      expect(slow.storedCount()).toBeLessThan(COUNT / 10);
      await running.reload(toml);
      await slow.expectClosedWith(COUNT);
    });
  });
});
