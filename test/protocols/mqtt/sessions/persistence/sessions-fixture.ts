// Helpers for persistent sessions and simulated crashes.
import type { IPublishPacket } from 'mqtt-packet';
import { expect, onTestFinished } from 'vitest';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import type { MqttOptions } from '../../../../../protocols/mqtt/options.ts';
import { SESSIONS_TOPIC } from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import type { Hub } from '../../../../../protocols/port/index.ts';
import { readRanges } from '../../../../../protocols/records/read-ranges.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { connect } from '../../../../helpers/mqtt-operations.ts';
import { eventually } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';

export const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

export const stateLogOf = ({ hub }: Serving) => hub.stateLog(SESSIONS_TOPIC);

/** The keys of a real hub's committed session records, in the order of each partition. */
async function storedKeys(hub: Hub): Promise<string[]> {
  const keys: string[] = [];
  const cursor = hub.cursor();
  for (const partition of hub.topics.get(SESSIONS_TOPIC)!.partitions)
    for await (const range of readRanges(partition, 0, partition.lastStableOffset))
      for (cursor.reset(range); cursor.nextBatch();)
        while (cursor.nextRecord()) keys.push(cursor.bytes.toString('utf8', cursor.keyStart, cursor.keyEnd));
  return keys;
}

/** Like {@link storedKeys}, once they include the device's last state, which is written at any time after CONNECT. */
export function keysAfterConnect(hub: Hub, clientId: string): Promise<string[]> {
  return eventually(async () => {
    const keys = await storedKeys(hub);
    expect(keys).toContain(`d${clientId}`);
    return keys;
  });
}

export async function leave(client: Connected): Promise<void> {
  client.send({ cmd: 'disconnect' });
  await client.end();
}

export const message = (client: Connected): Promise<IPublishPacket> => client.expect('publish');

/** Waits for a ping round trip, failing if another packet arrives first. */
export async function ping(client: Connected): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

/** Like {@link ping}, for a resumed session, whose first PINGRESP waits for its queue. */
export async function roundTrip(client: Connected): Promise<void> {
  client.send({ cmd: 'pubrel', messageId: 65_535 });
  await client.expect('pubcomp');
}

export function recordCount({ hub }: Serving, topic: string): number {
  return hub.topics.get(topic)?.partitions[0]?.logEndOffset ?? 0;
}

/**
 * Simulates a crash: restarts the front end and discards the session records written during its shutdown.
 * @returns a function that connects to the new front end
 */
export async function crash(
  broker: Serving,
  options: Partial<MqttOptions> = {},
): Promise<((clientId: string, connect?: object) => Promise<Connected>) & Pick<Serving, 'frontEnd'>> {
  const { partitions } = stateLogOf(broker);
  const disk = partitions.map((records) => [...records]);
  await broker.frontEnd.close();
  for (const [index, records] of partitions.entries()) records.splice(0, records.length, ...disk[index]!);
  const frontEnd = createMqttFrontEnd(broker.hub, { closeTimeoutMs: 1000, ...options });
  const { port } = await frontEnd.listen({ name: 'again', host: '127.0.0.1', port: 0, connectionsMax: 100 });
  onTestFinished(() => frontEnd.close());
  const reconnect = (clientId: string, fields: object = PERSISTENT) => connect(port, { clientId, ...fields });
  return Object.assign(reconnect, { frontEnd });
}
