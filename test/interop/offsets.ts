// Checks offset lookup by timestamp through the admin API, kafka-get-offsets and kcat.
import { deepEqual } from 'node:assert/strict';
import { run } from '../helpers/child.ts';
import type { HubProcess } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { getOffset } from './kafka-tools.ts';

const hourMs = 3_600_000;

/** Six records in three batches with non-monotonic timestamps. Offset 4 has the largest. */
function recordTimes(nowMs: number): number[][] {
  const base = Math.floor(nowMs / 1_000) * 1_000;
  return [
    [base - 5 * hourMs, base - 4 * hourMs],
    [base - 3 * hourMs, base - 2 * hourMs, base - hourMs / 2],
    [base - 2 * hourMs - 1],
  ];
}

async function topicWithTimes(kafkaPort: number, batches: readonly (readonly number[])[]): Promise<string> {
  const topic = freshTopic('times');
  const raw = await RawKafka.connect(kafkaPort);
  await raw.ensureTopic(topic);
  for (const timestampsMs of batches) {
    const records = timestampsMs.map((timeMs) => ({
      key: null,
      value: Buffer.from(`${timeMs}`),
      headers: [],
    }));
    const { error } = await raw.produce(topic, 0, recordBatch(records, { timestampsMs }));
    deepEqual(error, 0);
  }
  raw.close();
  return topic;
}

interface OffsetsResponse {
  readonly partitions: readonly {
    readonly at: readonly { readonly offset: number; readonly reason: string }[];
  }[];
}

async function adminOffset(hub: HubProcess, topic: string, at: string): Promise<number> {
  const url = `${hub.adminUrl}/api/v1/topics/${topic}/offsets?at=${encodeURIComponent(at)}`;
  const response = JSON.parse(
    (await run('curl', ['-sS', '--fail-with-body', url])).toString(),
  ) as OffsetsResponse;
  const found = response.partitions[0]?.at[0];
  if (found === undefined) throw new Error(`no offset in ${JSON.stringify(response)}`);
  return found.offset;
}

const atTimes: InteropCase = {
  name: "earliest, latest, max-timestamp, times inside batches, relative and RFC 3339: curl and Apache's get-offsets agree",
  needs: ['kafka-tools', 'curl'],
  async run(hub) {
    const nowMs = Date.now();
    const batches = recordTimes(nowMs);
    const topic = await topicWithTimes(hub.kafkaPort, batches);
    const times = batches.flat();
    const end = times.length;
    const firstAtOrAfter = (timeMs: number): number => {
      const index = times.findIndex((recordTimeMs) => recordTimeMs >= timeMs);
      return index < 0 ? end : index;
    };
    const fixed = { earliest: 0, latest: end, 'max-timestamp': times.indexOf(Math.max(...times)) };
    const exact = [times[0], times[1], (times[1] ?? 0) + 1, times[3], (times[3] ?? 0) + 1, nowMs - hourMs];
    const expected = new Map<string, number>(Object.entries(fixed));
    for (const timeMs of exact) expected.set(`${timeMs}`, firstAtOrAfter(timeMs ?? 0));
    for (const [query, offset] of expected) {
      deepEqual({ query, admin: await adminOffset(hub, topic, query) }, { query, admin: offset });
      deepEqual({ query, kafka: await getOffset(hub.kafkaPort, topic, query) }, { query, kafka: offset });
    }
    // After the last timestamp, kafka-get-offsets prints nothing and the admin API returns the log end offset.
    deepEqual(await getOffset(hub.kafkaPort, topic, `${nowMs + hourMs}`), undefined);
    deepEqual(await adminOffset(hub, topic, `${nowMs + hourMs}`), end);
    for (const hours of [1, 3, 6]) {
      const timeMs = nowMs - hours * hourMs + 60_000;
      const offset = await getOffset(hub.kafkaPort, topic, `${timeMs}`);
      deepEqual(await adminOffset(hub, topic, new Date(timeMs).toISOString()), offset);
      // The one-minute margin keeps the relative time from crossing a record timestamp between queries.
      deepEqual(await adminOffset(hub, topic, `-${hours * 60 - 1}m`), offset);
    }
  },
};

const withKcat: InteropCase = {
  name: 'kcat finds the same offsets by time',
  needs: ['kcat'],
  async run({ kafkaPort }) {
    const batches = recordTimes(Date.now());
    const topic = await topicWithTimes(kafkaPort, batches);
    const times = batches.flat();
    for (const index of [0, 1, 2, 3, 4]) {
      const query = `${topic}:0:${times[index]}`;
      const output = (await run('kcat', ['-b', `127.0.0.1:${kafkaPort}`, '-Q', '-t', query])).toString();
      deepEqual(output.trim(), `${topic} [0] offset ${index}`);
    }
  },
};

export const offsets: readonly InteropCase[] = [atTimes, withKcat];
