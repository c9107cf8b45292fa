// Requests of the second user, which must succeed under every greedy load. Each function opens a new connection,
// writes a message and reads it back.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { recordBatch } from '../../helpers/raw-kafka.ts';
import type { LimitedHub } from './limited-hub.ts';

const CHECK_INTERVAL_MS = 200;

export async function useMqtt(hub: LimitedHub): Promise<void> {
  const client = await hub.mqtt('ordinary');
  const text = randomUUID();
  const topic = `ordinary/${text}`;
  const received = new Promise<Buffer>((resolve, reject) => {
    client.once('message', (_topic, payload) => resolve(payload));
    client.once('close', () => reject(new Error('the hub closed the MQTT connection')));
  });
  const publish = async (): Promise<void> => {
    await client.subscribeAsync(topic, { qos: 1 });
    await client.publishAsync(topic, text, { qos: 1 });
  };
  const [payload] = await Promise.all([received, publish()]);
  assert.equal(`${payload}`, text);
  await client.endAsync();
}

export async function useKafka(hub: LimitedHub): Promise<void> {
  const client = await hub.kafka('ordinary');
  const value = Buffer.from(randomUUID());
  const produced = await client.produce(
    'ordinary-kafka',
    0,
    recordBatch([{ key: null, value, headers: [] }]),
  );
  assert.equal(produced.error, 0);
  const fetched = await client.fetch('ordinary-kafka', 0, produced.baseOffset, 1000);
  assert.deepEqual(fetched.records[0]?.value, value);
  client.close();
}

export async function useHttp(hub: LimitedHub): Promise<void> {
  const value = randomUUID();
  const path = '/topics/ordinary-kafka/records';
  const written = await hub.http('ordinary', path, { method: 'POST', body: JSON.stringify({ value }) });
  const result = await written.text();
  assert.ok(written.ok, result);
  const offset = /"offset":(\d+)/.exec(result)?.[1];
  const read = await hub.http('ordinary', `${path}?partition=0&from=${offset}&limit=1`);
  assert.match(await read.text(), new RegExp(value));
}

/** Throws unless the hub is alive, has stayed within its memory, and serves the second user on every protocol. */
export async function assertOthersServed(hub: LimitedHub): Promise<void> {
  try {
    await Promise.all([useMqtt(hub), useKafka(hub), useHttp(hub)]);
  } finally {
    hub.assertSurvived();
  }
}

/** Like {@link assertOthersServed}, repeatedly until `load` has ended. Returns the result of `load`. */
export async function assertServedDuring<Result>(hub: LimitedHub, load: Promise<Result>): Promise<Result> {
  let hasEnded = false;
  const ended = load
    .then(
      () => undefined,
      () => undefined,
    )
    .then(() => {
      hasEnded = true;
    });
  while (!hasEnded) {
    await assertOthersServed(hub);
    await Promise.race([ended, delay(CHECK_INTERVAL_MS)]);
  }
  await assertOthersServed(hub);
  return load;
}
