// Helpers for persistent sessions and simulated crashes.
import type { IPublishPacket } from 'mqtt-packet';
import { onTestFinished } from 'vitest';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import type { MqttOptions } from '../../../../../protocols/mqtt/options.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { connect } from '../../../../helpers/mqtt-operations.ts';
import type { Serving } from '../../front-end-fixture.ts';

export const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

export const stateLogOf = ({ hub }: Serving) => hub.stateLog('__mqtt_sessions');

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
