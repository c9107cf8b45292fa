// Compares series with a direct computation, while the log changes under the caches.
import { closeSync, fstatSync, ftruncateSync, openSync, writeSync } from 'node:fs';
import * as fc from 'fast-check';
import { expect, it, onTestFinished, vi } from 'vitest';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import { ScanThreads } from '../../../src/series/scan-threads.ts';
import { LogStore } from '../../../storage/log-store.ts';
import { appendReadings, hubToml, MINUTE, NO_DISK_CACHE, openSeriesHub, T0 } from './fixture.ts';

const DEVICES = ['a/t', 'a/h', 'b/t', 'timed'];
const RULE = '[[readings]]\nmatch = "+/timed"\ntime = "t"\nlateness = "10m"\n';
/** Large values make blocks end, and segments roll, after few records. */
const PADDING = 'x'.repeat(40_000);
const FORMS = [
  (number) => [`{"v":${number}}`, number],
  (number) => [`{"pad":"${PADDING}","v":"${number}"}`, number],
  () => ['{"v":"ON"}', 1],
  () => ['{"v":"n/a"}', undefined],
];

const reading = fc.record({
  device: fc.constantFrom(...DEVICES),
  by: fc.constantFrom('attribute', 'key', 'header'),
  form: fc.constantFrom(...FORMS),
  number: fc.integer({ min: -50, max: 50 }),
  lateMs: fc.oneof(
    { weight: 8, arbitrary: fc.constant(0) },
    fc.integer({ min: -30 * MINUTE, max: 30 * MINUTE }),
  ),
});
const partition = fc.nat(2);
const query = fc.record({
  kind: fc.constant('query'),
  filter: fc.constantFrom('#', 'a/t'),
  stepMs: fc.constantFrom(MINUTE, 7 * MINUTE),
  from: fc.nat(100),
  to: fc.oneof(fc.constant(200), fc.nat(100)),
});
const append = fc.record({
  kind: fc.constant('append'),
  partition,
  producerId: fc.constantFrom(undefined, undefined, 1, 2),
  readings: fc.array(reading, { minLength: 1, maxLength: 40, size: 'max' }),
});
const operation = fc.oneof(
  { weight: 8, arbitrary: query },
  { weight: 8, arbitrary: append },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('end'),
      partition,
      outcome: fc.constantFrom('commit', 'abort'),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('maintain') }) },
  fc.record({ kind: fc.constant('delete'), partition, percent: fc.nat(60) }),
  fc.record({ kind: fc.constantFrom('add-partition', 'recreate') }),
);
const CONFIGS = [
  {},
  { 'segment.ms': '1' },
  { 'retention.bytes': '1500000' },
  { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' },
];

/** The committed records that a partition still has, according to an ordinary read. */
async function storedOffsets(hub, handle) {
  const offsets = new Set();
  const cursor = hub.cursor();
  for (let offset = handle.logStartOffset; offset < handle.lastStableOffset;) {
    const range = await handle.read({ offset, maxBytes: 1 << 20, upTo: 'lastStable' });
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord()) if (cursor.offset >= handle.logStartOffset) offsets.add(cursor.offset);
    offset = range.nextOffset;
    range.release?.();
  }
  return offsets;
}

function compute(records, { filter, fromMs, toMs, stepMs }) {
  const selected = records
    .filter(({ topic, timeMs }) => matchesFilter(filter, topic) && timeMs >= fromMs && timeMs < toMs)
    .sort(
      (left, right) => left.timeMs - right.timeMs || left.offset - right.offset || left.number - right.number,
    );
  const numeric = selected.filter(({ number }) => number !== undefined);
  const series = [...new Set(numeric.map(({ topic }) => topic))].sort().map((topic) => {
    const own = numeric.filter((record) => record.topic === topic);
    const startOf = ({ timeMs }) => timeMs - (timeMs % stepMs);
    const points = [...new Set(own.map(startOf))].map((timeMs) => {
      const numbers = own.filter((record) => startOf(record) === timeMs).map(({ number }) => number);
      const avg = expect.closeTo(numbers.reduce((sum, number) => sum + number) / numbers.length, 9);
      const [min, max] = [Math.min(...numbers), Math.max(...numbers)];
      return { timeMs, count: numbers.length, min, max, avg, first: numbers[0], last: numbers.at(-1) };
    });
    return {
      topic,
      field: 'v',
      notNumbers: selected.filter((record) => record.topic === topic).length - own.length,
      points,
    };
  });
  return { series, notNumbers: selected.length - numeric.length, isPartial: false, fromMs, toMs, stepMs };
}

/** Overwrites bytes of a file, or truncates it, unless the hub has deleted it. */
function damage(path, seed) {
  let file: number;
  try {
    file = openSync(path, 'r+');
  } catch {
    return;
  }
  const position = (seed * 7919) % (fstatSync(file).size || 1);
  if (seed % 4 === 0) ftruncateSync(file, position);
  else writeSync(file, 'damage', position);
  closeSync(file);
}

/** The partial cache has room for one file, and is queried while it is being built. */
const CACHES = {
  absent: NO_DISK_CACHE,
  partial: '[history]\ncache_size = "64KiB"\n',
  complete: '',
  damaged: '',
};

it.each(Object.keys(CACHES))(
  'with the disk cache %s, equals a direct computation through transactions, retention, compaction, compression, merging and new topics',
  async (cache) => {
    const jobs = vi.spyOn(ScanThreads.prototype, 'run');
    const opens = vi.spyOn(LogStore.prototype, 'openPartition');
    const { hub, series, createTopic, cacheFiles, logged, stop } = await openSeriesHub(
      hubToml(CACHES[cache] + RULE),
    );
    onTestFinished(async () => {
      vi.restoreAllMocks();
      await stop();
    });
    const seen = { points: 0, compactions: 0, compressed: 0, merges: 0, aborts: 0 };
    let [runs, queries] = [0, 0];

    async function run(config, operations) {
      const name = `run${runs++}`;
      const create = () =>
        createTopic(name, 1, { 'segment.bytes': '1048576', 'retention.ms': '-1', ...config });
      const partitions = () => hub.topics.get(name).partitions;
      let records = [];
      let sequences = new Map();
      let clockMs = T0;
      await create();
      for (const step of operations) {
        const handle = partitions()[(step.partition ?? 0) % partitions().length];
        if (step.kind === 'append') {
          const { producerId } = step;
          const batch = step.readings.map(({ device, by, form, number, lateMs }) => {
            const [value, expected] = form(number);
            clockMs += 10_000 * (number & 1);
            const ageMs = device === 'timed' && expected !== undefined ? (number + 20) * 8000 : 0;
            const readingMs = clockMs + lateMs - ageMs;
            // Compaction needs keys.
            return {
              topic: `${name}/${device}`,
              by: config['cleanup.policy'] ? 'attribute' : by,
              value: value.replace('{', `{"t":${readingMs},`),
              readingMs,
              number: expected,
              timeMs: clockMs + lateMs,
            };
          });
          const baseSequence = sequences.get(`${handle.partition}/${producerId}`) ?? 0;
          sequences.set(`${handle.partition}/${producerId}`, baseSequence + batch.length);
          const base = await appendReadings(
            handle,
            batch,
            producerId && { producerId, producerEpoch: 0, baseSequence, transactional: true },
          );
          records.push(
            ...batch.map((record, at) => ({
              ...record,
              timeMs: record.readingMs,
              handle,
              offset: base + at,
              producerId,
              state: producerId ? 'open' : 'commit',
            })),
          );
        } else if (step.kind === 'end') {
          const open = records.filter((record) => record.handle === handle && record.state === 'open');
          const producerId = open[0]?.producerId;
          if (producerId === undefined) continue;
          await handle.endTransaction({
            producerId,
            producerEpoch: 0,
            outcome: step.outcome,
            coordinatorEpoch: 0,
          });
          for (const record of open) if (record.producerId === producerId) record.state = step.outcome;
          seen.aborts += Number(step.outcome === 'abort');
        } else if (step.kind === 'maintain') {
          await opens.mock.contexts.at(-1).maintain();
          seen.merges = opens.mock.contexts.at(-1).counters.merges.merged;
          seen.compactions += handle.compactionCount;
          seen.compressed += Number(handle.diskBytes < handle.byteSize);
        } else if (step.kind === 'delete') {
          await handle.deleteRecords(Math.floor((handle.highWatermark * step.percent) / 100));
        } else if (step.kind === 'add-partition') {
          await hub.topics.addPartitions(name, partitions().length + 1);
        } else if (step.kind === 'recreate') {
          await hub.topics.delete(name);
          await create();
          records = [];
          sequences = new Map();
        } else {
          const timeAt = (percent) => T0 - MINUTE + Math.floor(((clockMs - T0 + 2 * MINUTE) * percent) / 100);
          const [fromMs, toMs] = [
            timeAt(Math.min(step.from, step.to)),
            timeAt(Math.max(step.from, step.to)) + 1,
          ];
          const filter = `${name}/${step.filter}`;
          const stored = new Map(
            await Promise.all(partitions().map(async (each) => [each, await storedOffsets(hub, each)])),
          );
          const visible = records.filter(
            (record) => record.state === 'commit' && stored.get(record.handle).has(record.offset),
          );
          // A new step bypasses the cached buckets.
          const stepMs = step.stepMs + (step.from % 2) * ++queries;
          if (cache === 'complete')
            await series({ filter: `${name}/none/${queries}`, from: 'earliest' }).then(cacheFiles);
          if (cache === 'damaged') for (const path of await cacheFiles()) damage(path, queries);
          const { retention: _, ...body } = (
            await series({ filter, field: 'v', from: fromMs, to: toMs, step: stepMs })
          ).body;
          const isHeldBack = records.some(({ state }) => state === 'open') || undefined;
          expect(body).toEqual({ ...compute(visible, { filter, fromMs, toMs, stepMs }), isHeldBack });
          seen.points += body.series.flatMap(({ points }) => points).length;
        }
      }
      await hub.topics.delete(name);
    }

    const operations = fc.array(operation, { minLength: 60, maxLength: 90 });
    for (const config of CONFIGS)
      await fc.assert(fc.asyncProperty(fc.constant(config), operations, run), {
        numRuns: 2,
        seed: cache.charCodeAt(0),
        endOnFailure: true,
      });
    expect(jobs.mock.calls.some(([, { source }]) => 'extractPath' in source)).toBe(cache !== 'absent');
    expect(logged.some((line) => line.includes('missing or damaged'))).toBe(cache === 'damaged');
    for (const [name, count] of Object.entries(seen)) expect(count, name).toBeGreaterThan(0);
  },
  120_000,
);
