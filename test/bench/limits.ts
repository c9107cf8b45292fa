// `npm run bench -- limits`: the latency of a second user while another process runs a greedy load against a hub with
// 1 GiB. An operation is one acknowledged write and, over MQTT, its delivery. Kafka and MQTT use one open connection.
// The HTTP client connects and logs in again whenever all its connections are busy.
import { writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Child } from '../helpers/child.ts';
import { plainBatch } from '../limits/harness/kafka-requests.ts';
import { LimitedHub, MIB } from '../limits/harness/limited-hub.ts';
import { assertOthersServed } from '../limits/harness/ordinary-user.ts';
import { LOADS } from './limits-load.ts';
import { describeIoThreads } from './machine.ts';
import { printLine } from './report.ts';

const ROW_MS = 7000;
const INTERVAL_MS = 10;
const TARGET_P99_MS = 250;

interface LimitsOptions {
  readonly only: string;
  readonly json: string | undefined;
  readonly scale: number;
}

export async function measureLimits({ only, json, scale }: LimitsOptions): Promise<void> {
  const ioThreads = describeIoThreads(1024 ** 3);
  printLine(`I/O threads: ${ioThreads}`);
  printLine(`p99 of the second user in ms (target: below ${TARGET_P99_MS})`);
  printLine(formatRow('greedy load', ['Kafka', 'MQTT', 'HTTP', 'peak MiB']));
  const rows = [];
  for (const name of Object.keys(LOADS).filter((candidate) => candidate.includes(only))) {
    const row = await measureRow(name, ROW_MS * scale);
    const latencies = Object.values(row.p99Ms);
    const verdict = latencies.every((ms) => ms < TARGET_P99_MS) ? '' : '  missed';
    printLine(
      formatRow(
        name,
        [...latencies, row.peakResidentMiB].map((value) => value.toFixed(0)),
      ) + verdict,
    );
    rows.push({ ...row, ioThreads });
  }
  if (json !== undefined) writeFileSync(json, `${JSON.stringify(rows)}\n`);
}

function formatRow(name: string, cells: readonly string[]): string {
  return name.padEnd(48) + cells.map((cell) => cell.padStart(10)).join('');
}

async function measureRow(name: string, durationMs: number) {
  const hub = await LimitedHub.start();
  let greedy: Child | undefined;
  try {
    await assertOthersServed(hub);
    const operations = await openOperations(hub);
    const script = join(import.meta.dirname, 'limits-load.ts');
    const args = [script, name, JSON.stringify(hub.addresses)];
    greedy = new Child(process.execPath, args, { timeoutMs: durationMs + 120_000 });
    await greedy.waitFor(/^round ended$/m, 120_000);
    const [kafka = 0, mqtt = 0, http = 0] = await Promise.all(
      operations.map((operation) => p99Of(operation, durationMs)),
    );
    if (greedy.ended) throw new Error(`${name}: the load failed:\n${greedy.output}`);
    hub.assertSurvived();
    return { name, p99Ms: { kafka, mqtt, http }, peakResidentMiB: hub.peakResidentBytes() / MIB };
  } finally {
    greedy?.kill('SIGKILL');
    await hub.stop();
  }
}

async function openOperations(hub: LimitedHub): Promise<(() => Promise<unknown>)[]> {
  const [kafka, mqtt, batch] = [await hub.kafka('ordinary'), await hub.mqtt('ordinary'), plainBatch(100)];
  // MQTT.js leaves Nagle's algorithm on. Its PUBACK gets no reply, so its next PUBLISH would wait 40 ms for a delayed ACK.
  (mqtt.stream as Socket).setNoDelay();
  await mqtt.subscribeAsync('ordinary/bench', { qos: 1 });
  const deliveries: (() => void)[] = [];
  mqtt.on('message', () => deliveries.shift()?.());
  const produce = async (): Promise<void> => {
    const { error } = await kafka.produce('ordinary-kafka', 0, batch);
    if (error !== 0) throw new Error(`Produce: error ${error}`);
  };
  const publish = () =>
    Promise.all([
      new Promise<void>((resolve) => deliveries.push(resolve)),
      mqtt.publishAsync('ordinary/bench', 'x', { qos: 1 }),
    ]);
  const post = async (): Promise<void> => {
    const response = await hub.http('ordinary', '/topics/ordinary-kafka/records', {
      method: 'POST',
      body: '{"value":"x"}',
    });
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  };
  return [produce, publish, post];
}

/** Starts operations on a fixed schedule and times each from its scheduled start, so that a stall counts in full. */
async function p99Of(operation: () => Promise<unknown>, durationMs: number): Promise<number> {
  const startMs = performance.now();
  const samples: Promise<number>[] = [];
  for (let dueMs = startMs; dueMs < startMs + durationMs; dueMs += INTERVAL_MS) {
    await delay(Math.max(0, dueMs - performance.now()));
    const sample = operation().then(() => performance.now() - dueMs);
    // A failure is reported below.
    sample.catch(() => undefined);
    samples.push(sample);
  }
  const sorted = (await Promise.all(samples)).sort((left, right) => left - right);
  return sorted[Math.ceil(sorted.length * 0.99) - 1] ?? 0;
}
