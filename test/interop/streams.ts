// Runs a Kafka Streams word count, which exercises repartition topics, changelog topics and group offsets.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import type { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { readRecords } from './committed-view.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { startJava } from './java.ts';

const LINES = 300;
const WORDS = ['log', 'topic', 'record', 'offset', 'segment', 'batch', 'hub'];

const lineOf = (index: number): string => WORDS.slice(0, (index % WORDS.length) + 1).join(' ');

function expectedCounts(lines: number): Map<string, number> {
  const counts = new Map<string, number>();
  for (let index = 0; index < lines; index++)
    for (const word of lineOf(index).split(' ')) counts.set(word, (counts.get(word) ?? 0) + 1);
  return counts;
}

async function sendLines(port: number, topic: string, from: number, to: number): Promise<void> {
  const raw = await RawKafka.connect(port);
  for (let index = from; index < to; index++) {
    const record = { key: null, value: Buffer.from(lineOf(index)), headers: [] };
    equal((await raw.produce(topic, 0, recordBatch([record]))).error, 0);
  }
  raw.close();
}

/** Returns the successive counts of each word. */
async function countsIn(port: number, topic: string): Promise<Map<string, number[]>> {
  const raw = await RawKafka.connect(port);
  const counts = new Map<string, number[]>();
  for (const { key, value } of await raw.fetchAll(topic, 0)) {
    const word = `${key}`;
    counts.set(word, [...(counts.get(word) ?? []), Number(`${value}`)]);
  }
  raw.close();
  return counts;
}

/** Waits until every word has reached its expected count. */
async function waitForCounts(port: number, topic: string, lines: number): Promise<Map<string, number[]>> {
  const expected = expectedCounts(lines);
  for (let attempt = 0; ; attempt++) {
    const counts = await countsIn(port, topic);
    const done = [...expected].every(([word, count]) => (counts.get(word)?.at(-1) ?? 0) >= count);
    if (done) return counts;
    const found = [...counts].map(([word, history]) => `${word} ${history.at(-1)}`).join(', ');
    if (attempt === 600) throw new Error(`counts stalled at: ${found}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

async function ensureTopics(hub: { kafkaPort: number }, ...topics: string[]): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  for (const topic of topics) await raw.ensureTopic(topic);
  raw.close();
}

const counting: InteropCase = {
  name: 'Kafka Streams with at_least_once counts words correctly across an application restart',
  needs: ['java-clients'],
  timeoutMs: 120_000,
  async run({ kafkaPort }) {
    const [input, output] = [freshTopic('lines'), freshTopic('counts')];
    await ensureTopics({ kafkaPort }, input, output);
    const state = temporaryDirectory();
    const args = [`${kafkaPort}`, input, output, 'at_least_once', state.path];
    try {
      for (const [from, to] of [
        [0, LINES],
        [LINES, 2 * LINES],
      ] as const) {
        const streams = startJava('WordCount', args, 100_000);
        await streams.waitFor(/state: RUNNING/, 60_000);
        await sendLines(kafkaPort, input, from, to);
        const counts = await waitForCounts(kafkaPort, output, to);
        streams.kill('SIGTERM');
        await streams.waitFor(/did: closed/);
        checkCounts(counts, to);
      }
    } finally {
      state.remove();
    }
    return `${2 * LINES} lines, ${[...expectedCounts(2 * LINES)].map((entry) => entry.join(' ')).join(', ')}`;
  },
};

/** Asserts that the counts of each word are exactly 1, 2, 3, … */
function checkCounts(counts: ReadonlyMap<string, readonly number[]>, lines: number): void {
  for (const [word, count] of expectedCounts(lines))
    deepEqual(
      counts.get(word),
      Array.from({ length: count }, (_none, index) => index + 1),
      word,
    );
}

const LINES_PER_KILL = 1_500;
const KILLS = 3;

/** Sends large batches, so that most lines are still unprocessed when the hub is killed. */
async function sendLinesAtOnce(port: number, topic: string, from: number, to: number): Promise<void> {
  const raw = await RawKafka.connect(port);
  for (let index = from; index < to; index += 500) {
    const batch = Array.from({ length: Math.min(500, to - index) }, (_none, at) => lineOf(index + at));
    const records = batch.map((line) => ({ key: null, value: Buffer.from(line), headers: [] }));
    equal((await raw.produce(topic, 0, recordBatch(records))).error, 0);
  }
  raw.close();
}

async function highWatermarkOf(port: number, topic: string): Promise<number> {
  const raw = await RawKafka.connect(port);
  const { highWatermark } = await raw.fetch(topic, 0, 0);
  raw.close();
  return highWatermark;
}

/** Waits until the high watermark exceeds `from`. */
async function waitForGrowth(port: number, topic: string, from: number): Promise<void> {
  for (let attempt = 0; (await highWatermarkOf(port, topic)) <= from; attempt++) {
    ok(attempt < 600, `${topic} stalled at offset ${from}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

export const streamsExactlyOnce: InteropCase = {
  name: 'Kafka Streams with exactly_once_v2 emits each count once and in order despite SIGKILL of the hub and the application',
  needs: ['java-clients'],
  timeoutMs: 300_000,
  run: () =>
    withDedicatedHub('[kafka]\ngroup_initial_rebalance_delay = "0s"\n', async (hub) => {
      const [input, output] = [freshTopic('lines'), freshTopic('counts')];
      await ensureTopics(hub, input, output);
      const state = join(hub.directory, 'state');
      const args = [`${hub.kafkaPort}`, input, output, 'exactly_once_v2', state];
      const start = (): Child => startJava('WordCount', args, 290_000);
      let streams = start();
      await streams.waitFor(/state: RUNNING/, 60_000);
      for (let kill = 0; kill < KILLS; kill++) {
        const before = await highWatermarkOf(hub.kafkaPort, output);
        await sendLinesAtOnce(hub.kafkaPort, input, kill * LINES_PER_KILL, (kill + 1) * LINES_PER_KILL);
        await waitForGrowth(hub.kafkaPort, output, before);
        await hub.killAndStart();
        if (kill !== 1) continue;
        streams.kill('SIGKILL');
        await streams.finished;
        streams = start();
      }
      const lines = KILLS * LINES_PER_KILL;
      await waitForCounts(hub.kafkaPort, output, lines);
      streams.kill('SIGTERM');
      await streams.waitFor(/did: closed/);
      const counts = new Map<string, number[]>();
      for (const { key, value } of await readRecords(hub.kafkaPort, output, 'read_committed'))
        counts.set(`${key}`, [...(counts.get(`${key}`) ?? []), Number(value)]);
      checkCounts(counts, lines);
      const committed = [...counts.values()].reduce((sum, { length }) => sum + length, 0);
      const all = await readRecords(hub.kafkaPort, output, 'read_uncommitted');
      return `${lines} lines through ${KILLS} kills of the hub and one of the application: ${committed} counts committed, ${all.length - committed} aborted`;
    }),
};

export const streamsCases: readonly InteropCase[] = [counting];
