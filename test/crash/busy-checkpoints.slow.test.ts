// Commits never pause while checkpoints write back, segments roll, writes fail and topics are deleted. Then the power fails.
import { expect, it } from 'vitest';
import { nextTurn } from '../../storage/base/event-loop.ts';
import { StorageError } from '../../storage/errors.ts';
import { JOURNAL_WRITE_BACK_WAIT_MS } from '../../storage/limits.ts';
import type { LogStore } from '../../storage/log-store.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  valuesOf,
} from '../helpers/store-fixture.ts';

const SEEDS = 30;
const TURNS_MAX = 600;
const JOURNAL = /\.journal$/;
const FAULTS: Fault[] = [
  { kind: 'write-hangs' },
  { kind: 'datasync-hangs' },
  { kind: 'datasync-fails' },
  { kind: 'write-fails', code: 'EIO', afterBytes: 100 },
  { kind: 'write-fails', code: 'ENOSPC', afterBytes: 0 },
  { kind: 'write-hangs', files: JOURNAL },
  { kind: 'datasync-fails', files: JOURNAL },
];

interface Topic {
  readonly name: string;
  incarnation: number;
  /** By offset. */
  acknowledged: Map<number, string>;
}

async function run(seed: number): Promise<LogStore['counters']> {
  const random = seededRandom(seed);
  const below = (count: number) => Math.floor(random() * count);
  const files = new FaultyFileSystem(['/']);
  files.random = random;
  files.hasSynchronousFiles = below(4) > 0;
  files.overwritesInPlace = below(2) > 0;
  files.latencyTicks = () => (below(6) === 0 ? 1 + below(12) : 1);
  const config = logConfig({ segmentBytes: below(2) === 0 ? 8192 : 1 << 20 });
  let uuids = 0;
  const start = () =>
    openStore({
      directory: '/data',
      fileSystem: files.process(),
      index: new MemoryIndex(),
      random: { uuid: () => `uuid-${++uuids}` },
      journalBytes: 32 * 1024,
    });
  const idOf = ({ name, incarnation }: Topic) => `${name}-${incarnation}`;
  const topics: Topic[] = ['a', 'b', 'c', 'd'].map((name) => ({
    name,
    incarnation: 0,
    acknowledged: new Map(),
  }));
  const open = (store: LogStore, topic: Topic) => {
    const logId = topics.length * topic.incarnation + topics.indexOf(topic);
    return store.openPartition({ ...PARTITION, topic: topic.name, topicId: idOf(topic), logId, config });
  };

  const { store, clock } = await start();
  let isRunning = true;
  let recordCount = 0;
  async function produce(topic: Topic): Promise<void> {
    const log = await open(store, topic);
    const { acknowledged } = topic;
    while (isRunning && log.failed === undefined && below(400) > 0) {
      const value = `${++recordCount}`.padEnd(below(50) === 0 ? 5000 : below(600));
      const { baseOffset, committed } = append(log, [record(value)]);
      void committed.then((error) => error ?? acknowledged.set(baseOffset, value));
      await (below(8) === 0 ? committed : nextTurn());
    }
    if (!isRunning) return;
    if (below(3) > 0) return store.closePartition(log);
    const topicId = idOf(topic);
    topic.acknowledged = new Map();
    await store.deleteTopic(topic.name, topicId);
    topic.incarnation++;
  }
  let failure: unknown;
  for (const topic of topics)
    void (async () => {
      for (; isRunning; await nextTurn())
        await produce(topic).catch((error) => {
          if (!(error instanceof StorageError)) failure ??= error;
        });
    })();

  for (let turns = 100 + below(TURNS_MAX); turns > 0; turns--) {
    await nextTurn();
    if (below(15) === 0) store.context.journal.startCheckpoint();
    if (below(120) === 0) files.arm(FAULTS[below(FAULTS.length)]!);
    if (below(60) === 0) clock.advance(JOURNAL_WRITE_BACK_WAIT_MS);
    if (below(60) === 0) files.releaseHanging();
  }
  isRunning = false;
  files.crash(below(2) === 0 ? 'nothing' : 'anything', random);
  expect(failure, `seed ${seed}`).toBeUndefined();

  const recovered = await start();
  for (const topic of topics.filter(({ acknowledged }) => acknowledged.size > 0)) {
    const records = await readAll(await open(recovered.store, topic));
    const values = new Map(valuesOf(records).map((value, index) => [records[index]!.offset, value]));
    const lost = [...topic.acknowledged].filter(([offset, value]) => values.get(offset) !== value);
    expect(lost.length, `seed ${seed}, topic ${topic.name}`).toBe(0);
  }
  await recovered.store.close();
  return store.counters;
}

it('keeps every acknowledged record', async () => {
  let checkpoints = 0;
  for (let seed = 1; seed <= SEEDS; seed++) checkpoints += (await run(seed)).journalCheckpoints;
  expect(checkpoints).toBeGreaterThan(SEEDS);
}, 60_000);
