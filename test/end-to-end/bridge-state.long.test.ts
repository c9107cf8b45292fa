// The state that a bridge retains on the remote broker. interop/bridges.ts checks it on Mosquitto, and after kill -9.
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../helpers/cluster.ts';
import { startMockBroker } from '../helpers/mock-broker.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { eventually } from '../helpers/wait.ts';
import { startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { bridgeTo, clientOf, itemsOf, LISTENER, reaches } from './bridge-fixture.ts';

const SITE = 'out = ["#"]\nin = ["#"]\nremote_prefix = "site/7/"\nstate_topic = "bridge/state"\n';
const TOPIC = 'site/7/bridge/state';

async function watchState(port) {
  const client = await mqttJsOn(port, 5);
  onTestFinished(() => client.endAsync(true));
  const states = new Queue();
  client.on('message', (_topic, payload, { retain }) =>
    states.push(`${payload}${retain ? '' : ' not retained'}`),
  );
  await client.subscribeAsync(TOPIC, { qos: 1, rap: true });
  return async (...expected) => {
    for (const state of expected) expect(await states.next()).toBe(state);
  };
}

const lastValues = async (hub, filter) =>
  (await itemsOf(hub, `mqtt/last-values?filter=${encodeURIComponent(filter)}`)).map(({ value }) => value);

it.each(['5', '3.1.1'])('follows a silent link, a reload and a clean stop in MQTT %s', async (version) => {
  const centre = await startReloadable(LISTENER);
  const expectStates = await watchState(centre.portOf('mqtt'));
  const link = await startPoorLink(centre.portOf('mqtt'), { hidesCuts: true });
  onTestFinished(link.close);
  const toml = (extra = '') =>
    LISTENER + bridgeTo(link.port, `${SITE}protocol_version = "${version}"\n${extra}`);
  const edge = await startReloadable(toml());
  await expectStates('1');
  // The centre learns of this cut only from the next connection.
  link.cut();
  await expectStates('0', '1');
  await edge.reload(toml('keepalive = "1s"'));
  await expectStates('0', '1');
  link.isDown = true;
  link.silence();
  await expectStates('0');
  link.isDown = false;
  await expectStates('1');
  await reaches(edge, { state: 'connected' });
  // The state crosses in neither direction.
  const device = await clientOf(edge);
  await device.publish('bridge/state', 'forged', { retain: true });
  await device.publish('bridge/end', 'end');
  await eventually(async () => expect(await lastValues(centre, 'site/7/bridge/#')).toEqual(['end', '1']));
  expect(await lastValues(edge, 'bridge/state')).toEqual(['forged']);
  await edge.broker.stop();
  await expectStates('0');
});

it('is right after a failover at either end, and after a move to another node of the centre', async () => {
  const centre = await startCluster({ toml: LISTENER });
  onTestFinished(() => centre.stop());
  const link = await startPoorLink(centre.node(1).mqttPort, { hidesCuts: true });
  onTestFinished(link.close);
  const edge = await startCluster({ toml: LISTENER + bridgeTo(link.port, SITE.replace('in = ["#"]\n', '')) });
  onTestFinished(() => edge.stop());
  const reconnects = async (cause) => {
    const { connections } = link;
    await cause();
    await eventually(() => expect(link.connections).toBeGreaterThan(connections));
  };
  const owner = () => edge.node(1).broker.hub.cluster.coordinatorOf('session', '$bridge/up');
  const isUp = (node) =>
    eventually(async () => {
      expect(await itemsOf(edge.node(node), 'mqtt/bridges')).toMatchObject([{ state: 'connected' }]);
      expect(await lastValues(centre.node(3), TOPIC)).toEqual(['1']);
    });
  await isUp(1);
  const expectStates = await watchState(centre.node(3).mqttPort);
  await expectStates('1');
  link.targetPort = centre.node(2).mqttPort;
  await reconnects(link.cut);
  await expectStates('0', '1');
  await isUp(1);
  const failed = owner();
  await reconnects(() => edge.kill(failed));
  await expectStates('0', '1');
  await isUp((failed % 3) + 1);
  link.targetPort = centre.node(1).mqttPort;
  await reconnects(() => {
    centre.kill(2);
    link.cut();
  });
  await expectStates('0');
  await isUp((failed % 3) + 1);
});

it('sends no will without the key, and repeats a refused state without holding up messages', async () => {
  let isAllowed = false;
  const accepted = new Queue();
  const remote = await startMockBroker({
    publish: ({ topic }) => {
      if (topic === TOPIC && !isAllowed) return 0x87;
      accepted.push(topic);
      return 0;
    },
  });
  onTestFinished(remote.close);
  const edge = await startReloadable(LISTENER + bridgeTo(remote.port, 'out = ["plant/#"]'));
  await reaches(edge, { state: 'connected' });
  await edge.reload(LISTENER + bridgeTo(remote.port, SITE.replaceAll('#', 'plant/#')));
  await reaches(edge, { state: 'connected', dropped: 0, lastRefusal: { topic: TOPIC } });
  expect(remote.connects.map(({ will }) => will?.topic)).toEqual([undefined, TOPIC]);
  await (await clientOf(edge)).publish('plant/t', '1');
  expect(await accepted.next()).toBe('site/7/plant/t');
  isAllowed = true;
  expect(await accepted.next()).toBe(TOPIC);
});
