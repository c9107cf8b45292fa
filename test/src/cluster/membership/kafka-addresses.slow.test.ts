import { afterEach, beforeEach, expect, it } from 'vitest';
import { startCluster, type TestCluster } from '../../../helpers/cluster.ts';

let cluster: TestCluster;

const configOf = (nodeId: number, address: string) =>
  cluster.configOf(nodeId, { settings: [`listener.kafka.advertised=${address}`, 'cluster.lease_ttl=1s'] });
const start = (nodeId: number, address: string) => cluster.start(nodeId, configOf(nodeId, address));

async function problems(): Promise<string[]> {
  const { broker, adminUrl } = cluster.node(1);
  await broker.hub.cluster.sync();
  const { items } = await (await fetch(`${adminUrl}/api/v1/problems`)).json();
  return items.filter(({ kind }) => kind === 'kafka-address-shared').map(({ message }) => message);
}

beforeEach(async () => {
  cluster = await startCluster({ nodes: 0 });
  await start(1, 'hub-1:9093');
  await start(2, 'hub-2:9093');
});
afterEach(() => cluster.stop());

it("refuses a new node with a live node's Kafka address, and accepts it with another port", async () => {
  await expect(start(3, 'HUB-1:9093')).rejects.toThrow(
    'node 1 already advertises the Kafka address HUB-1:9093; set listener.kafka.advertised',
  );
  expect(cluster.node(1).broker.hub.cluster.multiNode!.members()).toHaveLength(2);
  await start(3, 'hub-1:9094');
  expect(await problems()).toEqual([]);
});

it('starts a member with such an address, and lists a problem until a reload corrects it', async () => {
  await cluster.node(2).stop();
  const { broker } = await start(2, 'hub-1:9093');
  expect(await problems()).toEqual([expect.stringContaining('nodes 1 and 2 both advertise hub-1:9093')]);
  await broker.reconfigure(configOf(2, 'hub-2:9093'));
  await expect.poll(problems).toEqual([]);
});

it('lets a replacement take the address of a node that has just crashed', async () => {
  cluster.kill(2);
  await start(3, 'hub-2:9093');
  expect(await problems()).toEqual([]);
});
