import { expect, it } from 'vitest';
import { RemoteQos } from '../../../../protocols/mqtt/bridge/remote-qos.ts';

const HUB = { userProperties: { 'polylog-refusals': 'explicit' } };

it.each([
  ['a hub', {}, HUB, 2],
  ['a hub, with clean_session', { cleanSession: true }, HUB, 1],
  ['a hub, with qos = 0', { qos: 0 }, HUB, 0],
  ['another broker', {}, {}, 1],
  ['another broker, with qos = 2', { qos: 2 }, {}, 2],
  ['a broker without QoS 1', { qos: 2 }, { maximumQoS: 0 }, 0],
])('chooses the maximum QoS for %s', (_title, bridge, properties, expected) => {
  const qos = new RemoteQos({}, bridge);
  qos.onConnected({ sessionPresent: true, properties });
  expect(qos.max).toBe(expected);
});
