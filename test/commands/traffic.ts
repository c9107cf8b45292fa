// The commands and the wake-ups of a fleet's devices.
import type { IConnectPacket } from 'mqtt-packet';
import { expect } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import type { Fleet } from '../end-to-end/added-fleet.ts';
import { type Connected, subscribe } from '../helpers/mqtt-operations.ts';

export const CLEAN = { clean: true };
export const numbers = (count: number, from = 0) =>
  Array.from({ length: count }, (_, index) => `${from + index}`);

/** Publishes in order. A payload's first word is its receipt ID, if it asks for one. */
export async function send(
  fleet: Fleet,
  target: string,
  payloads: string | string[],
  options = {},
): Promise<void> {
  const { qos = 1, retain = false, hasReceipt = false, expirySeconds } = options;
  const { publisher } = fleet.broker.messaging!;
  const results = await Promise.all(
    [payloads].flat().map((payload) =>
      publisher.publish(inProcessPrincipal(''), {
        topic: `commands/${target}`,
        payload: Buffer.from(payload),
        qos,
        retain,
        expirySeconds,
        userProperties: hasReceipt ? [['polylog.receipt', payload.split(' ')[0]]] : [],
      }),
    ),
  );
  for (const { refused } of results) expect(refused).toBeUndefined();
  // A message at QoS 0 must be readable on every node before the device wakes, or it could arrive as a live one.
  if (qos === 0) await fleet.awaitReadable('commands');
}

export async function wake(fleet: Fleet, name: string, qos = 1, fields: Partial<IConnectPacket> = CLEAN) {
  const device = await fleet.logIn(name, fields);
  if (!device.connack.sessionPresent) await subscribe(device, { topic: `commands/${name}/#`, qos });
  return device;
}

/** Acknowledges everything up to a new command, and leaves. A retained message is marked with "!". */
export async function drain(fleet: Fleet, device: Connected, name: string): Promise<string[]> {
  await send(fleet, `${name}/end`, 'end');
  const payloads: string[] = [];
  for (;;) {
    const { payload, qos, messageId, retain } = await device.expect('publish');
    if (qos > 0) device.send({ cmd: 'puback', messageId });
    if (`${payload}` === 'end') break;
    payloads.push(`${payload}${retain ? '!' : ''}`);
  }
  await fleet.leave(device, name);
  return payloads;
}

export async function wakeUp(fleet: Fleet, name: string, qos = 1, fields?: Partial<IConnectPacket>) {
  return drain(fleet, await wake(fleet, name, qos, fields), name);
}

export async function powerOff(fleet: Fleet, device: Connected, name: string): Promise<void> {
  device.socket.destroy();
  await fleet.awaitOffline(name);
}

/** Writes a record, as a Kafka producer does. */
export async function produce(fleet: Fleet, target: string, value: string, fields = {}): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${fleet.port('api')}/api/v1/topics/commands/records`, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa('admin:secret')}`, 'content-type': 'application/json' },
    body: JSON.stringify({ key: `commands/${target}`, value, ...fields }),
  });
  expect(response.ok, await response.text()).toBe(true);
}
