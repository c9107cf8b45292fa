// A fleet on one node or on three, with a Kafka backend.
import { Kafka, logLevel, type Message } from 'kafkajs';
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { Fleet, POLL, tomlOf } from '../end-to-end/added-fleet.ts';
import { startCluster } from '../helpers/cluster.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';

const KAFKA = '[[listener]]\nname = "backend"\nprotocol = "kafka"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n';

/** The fleet runs during the tests of the enclosing suite. */
export function useFleet(nodeCount: number, settings = 'keep_commands = true'): Fleet {
  const toml = KAFKA + tomlOf(settings);
  let brokers: () => Broker[];
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(toml);
      [brokers, stop] = [() => [hub.broker], hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${toml}` });
      [brokers, stop] = [() => cluster.nodes.map(({ broker }) => broker), () => cluster.stop()];
    }
  }, 60_000);
  afterAll(() => stop());
  return new Fleet(() => brokers());
}

export async function produceBatch(fleet: Fleet, messages: Message[], topic = 'commands', user = 'backend') {
  const sasl = { mechanism: 'plain', username: user, password: 'secret' } as const;
  const brokers = [`127.0.0.1:${fleet.port('backend')}`];
  const producer = new Kafka({ brokers, sasl, logLevel: logLevel.NOTHING }).producer();
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  await producer.send({ topic, messages });
}

/** A record whose value is also its receipt ID. */
export function asking(key: string, id: string, headers = {}): Message {
  return { key, value: id, headers: { 'polylog.receipt': id, ...headers } };
}

export async function request(fleet: Fleet, method: string, path: string, body?: object) {
  const headers = {
    authorization: `Basic ${btoa('admin:secret')}`,
    ...(body && { 'content-type': 'application/json' }),
  };
  const url = `http://127.0.0.1:${fleet.port('api')}/api/v1/${path}`;
  const response = await fetch(url, { method, headers, body: body && JSON.stringify(body) });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return text && JSON.parse(text);
}

export async function problemsOf(fleet: Fleet, wanted: string): Promise<string> {
  const { items } = await fleet.get('problems');
  return items.flatMap(({ kind, message }) => (kind === wanted ? message : [])).join('\n');
}

export const pollProblems = (fleet: Fleet, kind: string) => expect.poll(() => problemsOf(fleet, kind), POLL);

/** Returns a function that lists the receipts of a command so far, as "CLIENT OUTCOME". */
export async function receiptsOf(fleet: Fleet, wanted: string): Promise<() => string[]> {
  const packets = await fleet.history('receipts/#');
  return () =>
    packets()
      .map(({ payload }) => JSON.parse(`${payload}`))
      .flatMap(({ id, clientId, outcome, reason }) =>
        id === wanted ? `${clientId} ${reason ?? outcome}` : [],
      )
      .sort();
}
