// Chaos test: clients publish to each other through dropped connections, session takeovers, restarts and kills. QoS 1
// must be delivered at least once and QoS 2 exactly once, in order per topic. A shared subscription must receive every
// message, and each topic must keep its latest retained message.
// POLYLOG_CHAOS_CLIENTS and POLYLOG_CHAOS_SECONDS scale the test.

import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { testRandom } from '../helpers/test-random.ts';
import { ChaosClient } from './mqtt-chaos-client.ts';

const CLIENTS = Number(process.env['POLYLOG_CHAOS_CLIENTS'] ?? 10);
/** Number of clients in the shared subscription. */
const MEMBERS = Math.ceil(CLIENTS / 5);
const SECONDS = Number(process.env['POLYLOG_CHAOS_SECONDS'] ?? 2);
/** Messages to receive between hub restarts. */
const MESSAGES_PER_RUN = 30 * CLIENTS;

const directory = temporaryDirectory();
// If the test fails, the child process exits with this one.
afterAll(() => directory.remove());
beforeAll(() => expect(inject('buildError')).toBe(''));

/** Sent and received sequence numbers, by topic. */
class Model {
  readonly sent = new Map<string, number>();
  readonly received = new Map<string, number[]>();
  /** Latest retained payload, by topic. */
  readonly retained = new Map<string, string>();
  readonly shared = new Map<string, Set<number>>();
  readonly violations: string[] = [];
  receivedCount = 0;

  next(topic: string): number {
    const sequence = this.sent.get(topic) ?? 0;
    this.sent.set(topic, sequence + 1);
    return sequence;
  }

  receive(topic: string, sequence: number): void {
    const sequences = this.received.get(topic) ?? [];
    sequences.push(sequence);
    this.received.set(topic, sequences);
    this.receivedCount++;
  }

  receiveShared(topic: string, sequence: number): void {
    const sequences = this.shared.get(topic) ?? new Set();
    this.shared.set(topic, sequences.add(sequence));
  }

  get isComplete(): boolean {
    return [...this.sent].every(
      ([topic, count]) =>
        new Set(this.received.get(topic)).size === count && this.shared.get(topic)?.size === count,
    );
  }
}

it('delivers QoS 1 at least once and QoS 2 exactly once, in order, across disconnects and kills', {
  timeout: (2 * SECONDS + 150) * 1000,
}, async () => {
  const random = testRandom();
  const model = new Model();
  let hub: HubProcess = await startHubProcess(directory.path, withShippedSettings(), ['mqtt']);
  let ready: Promise<unknown> = Promise.resolve();
  let isDraining = false;
  let onProgress = (): void => {};
  let restartAtCount = MESSAGES_PER_RUN;
  let triggerRestart = (): void => {};

  const onReceived = (topic: string, payload: string): void => {
    model.receive(topic, Number(payload));
    if (model.receivedCount >= restartAtCount) triggerRestart();
    if (!isDraining) disturb();
    onProgress();
  };
  const port = async (): Promise<number> => {
    await ready;
    return hub.mqttPort;
  };
  const onViolation = (message: string) => model.violations.push(message);
  const clients: ChaosClient[] = Array.from(
    { length: CLIENTS },
    (_, index) =>
      new ChaosClient({
        clientId: `client-${index}`,
        filter: `chaos/+/${(index + 1) % CLIENTS}`,
        port,
        onReceived,
        onIdle: () => {
          // Publish only once the shared subscription exists, since it must receive everything.
          if (!isDraining && members.some(({ isIdle }) => isIdle)) publishSome(index);
          onProgress();
        },
        onViolation,
      }),
  );
  const members: ChaosClient[] = Array.from(
    { length: MEMBERS },
    (_, index) =>
      new ChaosClient({
        clientId: `member-${index}`,
        filter: '$share/members/chaos/#',
        port,
        onReceived: (topic, payload) => {
          model.receiveShared(topic, Number(payload));
          onProgress();
        },
        onIdle: () => {
          if (index === 0 && model.sent.size === 0)
            for (let publisher = 0; publisher < CLIENTS; publisher++) publishSome(publisher);
          onProgress();
        },
        onViolation,
      }),
  );
  const allClients = [...clients, ...members];
  const publishSome = (index: number): void => {
    for (let count = 0; count < 10; count++) {
      const qos = random.chance(0.5) ? 1 : 2;
      const topic = `chaos/qos${qos}/${index}`;
      const payload = String(model.next(topic));
      const retain = random.chance(0.2);
      if (retain) model.retained.set(topic, payload);
      clients[index]?.publish(topic, payload, qos, retain);
    }
  };
  /** Occasionally drops a connection or takes over a session. */
  const disturb = (): void => {
    const chance = random.next();
    const client = random.pick(allClients);
    if (chance < 0.01) client?.disconnect();
    else if (chance < 0.02) client?.connect();
  };

  const endsAtMs = Date.now() + SECONDS * 1000;
  let restarts = 0;
  do {
    restartAtCount = model.receivedCount + MESSAGES_PER_RUN;
    await new Promise<void>((resolve) => {
      triggerRestart = resolve;
    });
    const last = hub;
    // Every fourth shutdown is graceful.
    const ended = restarts++ % 4 === 3 ? last.stop() : last.kill();
    ready = ended.then(async () => {
      hub = await startHubProcess(directory.path, withShippedSettings(), ['mqtt']);
    });
    await ready;
  } while (Date.now() < endsAtMs);
  isDraining = true;
  while (!(allClients.every(({ isIdle }) => isIdle) && model.isComplete)) {
    await new Promise<void>((resolve) => {
      onProgress = resolve;
    });
  }
  for (const client of allClients) client.close();
  const retained = await readRetained(hub, model.retained.size);
  expect((await hub.stop()).code).toBe(0);

  expect(model.violations).toEqual([]);
  expect(retained).toEqual(model.retained);
  for (const [topic, count] of model.sent) {
    const received = model.received.get(topic) ?? [];
    const sequences = Array.from({ length: count }, (_, sequence) => sequence);
    if (topic.includes('qos2')) expect(received, topic).toEqual(sequences);
    // Compare first deliveries only; a crash may cause QoS 1 duplicates.
    else expect([...new Set(received)], topic).toEqual(sequences);
  }
  expect(restarts).toBeGreaterThan(0);
});

/** Returns the retained messages that a new subscriber receives. */
async function readRetained(hub: HubProcess, count: number): Promise<Map<string, string>> {
  const client = await rawMqtt(hub.mqttPort, 5);
  client.send(
    { cmd: 'connect', protocolId: 'MQTT', protocolVersion: 5, clientId: 'late', clean: true, keepalive: 0 },
    { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'chaos/#', qos: 0 }] },
  );
  await client.expect('connack');
  await client.expect('suback');
  const retained = new Map<string, string>();
  while (retained.size < count) {
    const { topic, payload } = await client.expect('publish');
    retained.set(topic, payload.toString());
  }
  return retained;
}
