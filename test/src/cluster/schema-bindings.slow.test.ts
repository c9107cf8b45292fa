// Bindings as a cluster-wide setting.
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../helpers/cluster.ts';
import { connect, publish } from '../../helpers/mqtt-operations.ts';
import { registryAt } from '../../helpers/schema-registry.ts';
import { MQTT_LISTENER } from './operations/fixture.ts';

const INVALID = 0x99;
const BOUND = `${MQTT_LISTENER}[[schema_binding]]\nmqtt = "plant/+/temp"\nsubject = "temperature"\n`;

it('applies a reloaded binding on every node', async () => {
  const cluster = await startCluster({
    nodes: 2,
    toml: MQTT_LISTENER,
    settings: ['topics.state_partitions=1'],
  });
  onTestFinished(() => cluster.stop());
  const { broker, adminUrl } = cluster.node(1);
  const topic = { name: 'plant', partitions: 2, replicationFactor: 2, config: {} };
  await broker.hub.topics.create(topic);
  const schema = { schemaType: 'JSON', schema: '{"type":"number"}' };
  expect((await registryAt(adminUrl)('POST /subjects/temperature/versions', schema)).status).toBe(200);
  await cluster.settled();

  const verdicts = () =>
    Promise.all(
      cluster.nodes.map(async ({ mqttPort }) => {
        const client = await connect(mqttPort);
        const isRefused = async (name: string, payload: string) =>
          (await publish(client, name, { payload })) === INVALID;
        const will = { topic: 'plant/1/temp', payload: Buffer.from('offline') };
        return {
          junk: await isRefused('plant/1/temp', 'junk'),
          reading: await isRefused('plant/1/temp', '21.5'),
          status: await isRefused('plant/1/status', 'offline'),
          will: (await connect(mqttPort, { will })).connack.reasonCode === INVALID,
        };
      }),
    );
  const unbound = { junk: false, reading: false, status: false, will: false };
  const bound = { ...unbound, junk: true, will: true };
  const reload = (toml: string) => broker.reconfigure(cluster.configOf(1, { toml }));

  expect(await verdicts()).toEqual([unbound, unbound]);

  await reload(BOUND);
  // The files of the other nodes have no binding.
  await cluster.start(3);
  await cluster.settled();
  expect(await verdicts()).toEqual([bound, bound, bound]);

  await reload(MQTT_LISTENER);
  await cluster.settled();
  expect(await verdicts()).toEqual([unbound, unbound, unbound]);
}, 60_000);
