// Fills the demo's hub with a day of history, and runs its simulated clients over the real listeners.
import { setTimeout as sleep } from 'node:timers/promises';
import { inProcessPrincipal } from '../../../protocols/access/principals.ts';
import type { Logger } from '../../../protocols/port/index.ts';
import { formatAddress, isWildcard } from '../../config/address.ts';
import { Producer, parseRecords } from '../../embedded/producer.ts';
import type { Broker } from '../../lifecycle/running-broker.ts';
import { AdminClient } from '../admin-client.ts';
import { runConsumerGroup } from './consumer-group.ts';
import { type Actor, mqttActors, QUEUE } from './mqtt-clients.ts';
import { DAY_MS, FLAPPING_SENSOR, MINUTE_MS, SENSORS } from './readings.ts';

const RESTART_DELAY_MS = 3000;

/** Resolves, once the history is stored, with a function that stops the clients. */
export async function simulate(broker: Broker, log: Logger): Promise<() => void> {
  const addressOf = (name: string): { host: string; port: number } => {
    const { host, port } = broker.listeners().find((listener) => listener.name === name)!;
    return { host: isWildcard(host) ? '127.0.0.1' : host, port };
  };
  await writeHistory(broker);
  await configure(formatAddress(addressOf('admin')));
  const stopped = new AbortController();
  const actors: Actor[] = [
    ...mqttActors(`mqtt://${formatAddress(addressOf('mqtt'))}`),
    (signal) => runConsumerGroup(addressOf('kafka'), signal),
  ];
  for (const actor of actors) void keepRunning(actor, stopped.signal, log);
  return () => stopped.abort();
}

/** Restarts a client that fails, for example because a visitor has disconnected it. */
async function keepRunning(actor: Actor, stopped: AbortSignal, log: Logger): Promise<void> {
  while (!stopped.aborted) {
    const attempt = new AbortController();
    const abort = (): void => attempt.abort();
    stopped.addEventListener('abort', abort);
    try {
      return await actor(attempt.signal);
    } catch (error) {
      if (!stopped.aborted) log.debug('demo-client-failed', { error });
    } finally {
      stopped.removeEventListener('abort', abort);
      abort();
    }
    await sleep(RESTART_DELAY_MS, undefined, { ref: false });
  }
}

async function writeHistory({ hub }: Broker): Promise<void> {
  const producer = new Producer(hub, inProcessPrincipal('$demo'));
  const nowMs = hub.clock.now();
  let records = [];
  for (let ageMs = DAY_MS; ageMs > 0; ageMs -= MINUTE_MS) {
    const timestampMs = nowMs - ageMs;
    for (const sensor of [...SENSORS, FLAPPING_SENSOR])
      records.push({ key: sensor.topic, value: sensor.payload(timestampMs, ageMs), timestampMs });
    if (records.length < 500 && ageMs > MINUTE_MS) continue;
    await producer.append('plant', parseRecords('plant', records));
    records = [];
  }
}

async function configure(address: string): Promise<void> {
  const admin = new AdminClient(
    { admin: address, output: 'json' },
    { tls: undefined },
    { environment: {}, err() {} },
  );
  const settings = { 'share.delivery.count.limit': '3', 'share.auto.offset.reset': 'earliest' };
  await admin.request('PATCH', `/api/v1/queues/${QUEUE}/settings`, { body: { settings } });
  const celsius = { type: 'number' };
  for (const properties of [{ celsius }, { celsius, pressure: { type: 'number' } }]) {
    const schema = { type: 'object', properties, required: ['celsius'], additionalProperties: false };
    const body = { schemaType: 'JSON', schema: JSON.stringify(schema) };
    await admin.request('POST', '/subjects/boiler-reading/versions', { body });
  }
}
