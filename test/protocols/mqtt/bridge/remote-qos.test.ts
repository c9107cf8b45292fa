import { expect, it } from 'vitest';
import { RemoteQos } from '../../../../protocols/mqtt/bridge/remote-qos.ts';

const HUB = { userProperties: { 'polylog-refusals': 'explicit' } };

it.each([
  ['a hub', {}, HUB, 10, 2],
  ['a hub, from a cluster that may still have nodes of 0.10.0', {}, HUB, 9, 1],
  ['a hub, with clean_session', { cleanSession: true }, HUB, 10, 1],
  ['a hub, with qos = 0', { qos: 0 }, HUB, 10, 0],
  ['another broker', {}, {}, 10, 1],
  ['another broker, with qos = 2', { qos: 2 }, {}, 10, 2],
  ['a broker without QoS 1', { qos: 2 }, { maximumQoS: 0 }, 10, 0],
])('chooses the maximum QoS for %s', (_title, bridge, properties, level, expected) => {
  const qos = new RemoteQos({ cluster: { multiNode: { featureLevel: () => level } } }, bridge);
  qos.onConnected({ sessionPresent: true, properties });
  expect(qos.max).toBe(expected);
});
