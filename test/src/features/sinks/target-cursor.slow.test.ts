// The engine with a writer that stores the cursor in its target, together with the records.
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { CursorBehind } from '../../../../src/features/sinks/position.ts';
import { Sinks } from '../../../../src/features/sinks/sinks.ts';
import {
  RecordRejected,
  type SinkRecord,
  type SinkWriter,
  TargetOutage,
  WriterFenced,
} from '../../../../src/features/sinks/writer.ts';
import { startHub, type TestHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { eventually } from '../../../helpers/wait.ts';
import { LISTENER, validConfig } from '../../config/fixtures.ts';
import { publish, sinkToml } from './sink-hub.ts';

function check(records: readonly SinkRecord[]): undefined {
  const bad = records.find(({ value }) => String(value) === 'bad' && !target.isRepaired);
  if (bad !== undefined) throw new RecordRejected('bad value', bad.offset);
}

/** A target for one partition. */
class Target implements SinkWriter {
  readonly rows: string[] = [];
  offset: number | undefined;
  isDown = false;
  isRepaired = false;
  replacesRows = false;
  uncertainEnd = 0;
  /** Fails the next opening. */
  behind: CursorBehind | undefined;
  readonly resent: number[] = [];
  /** Replaces the next write, and may call it. */
  fault: ((commit: () => void) => void) | undefined;

  async open(): ReturnType<SinkWriter['open']> {
    if (this.isDown) throw new TargetOutage('down');
    const { behind } = this;
    this.behind = undefined;
    if (behind !== undefined) throw behind;
    return {
      cursor: {
        offset: this.offset,
        resent: this.resent,
        uncertainEnd: this.uncertainEnd,
        store: async (offset) => {
          this.offset = offset;
        },
      },
      rehearse: async ({ records }) => check(records),
      write: async ({ records, nextOffset, isResent }) => {
        check(records);
        const { fault = (commit) => commit() } = this;
        this.fault = undefined;
        fault(() => {
          this.rows.push(...records.map(({ value }) => String(value)));
          this.offset = nextOffset;
          if (isResent) this.resent.push(records[0]!.offset);
        });
      },
    };
  }

  preview = async (_source: unknown, { value }: SinkRecord) => [{ value: String(value) }];
  test = async () => 'reachable';
  close = async () => {};
}

const directory = temporaryDirectory();
let node: TestHub;
let sinks: Sinks;
let target: Target;

beforeAll(async () => {
  node = await startHub(directory.path, '[topics]\nstate_partitions = 1\n');
  sinks = new Sinks(node.broker.hub, { createWriter: async () => target, recordJson: () => '' });
  await sinks.open();
});
afterEach(() => sinks.configure([]));
afterAll(async () => {
  await sinks.close();
  await node.stop();
  directory.remove();
});

async function start(
  topic: string,
  values: string[],
  state: Partial<Target> = {},
  extra = '',
): Promise<void> {
  target = Object.assign(new Target(), state);
  await publish(node.broker.hub, topic, values);
  await configure(topic, extra);
}

function configure(topic: string, extra = ''): Promise<void> {
  const toml = sinkToml(topic, 'postgres://unused.invalid/db', `["${topic}"]`, `table = "t"\n${extra}`);
  return sinks.configure(validConfig(LISTENER + toml).broker.sinks!);
}

const untilTarget = (offset: number, rows: string[]) =>
  eventually(() => expect(target).toMatchObject({ offset, rows }));

it("resumes at the target's cursor", async () => {
  await start('resumed', ['a', 'b', 'c'], { offset: 2 });
  await untilTarget(3, ['c']);
});

it.each([
  ['earliest', ['old', 'new']],
  ['latest', ['new']],
])('starts again from %s if the target has lost its cursor', async (from, rows) => {
  await start(from, ['old'], {}, `from = "${from}"`);
  await publish(node.broker.hub, from, ['new']);
  await untilTarget(2, rows);
  await sinks.configure([]);
  target = new Target();
  await configure(from, `from = "${from}"`);
  await untilTarget(2, rows);
});

it('tests the target only with records that the caller may read', async () => {
  await start('private', ['a']);
  expect(await sinks.test('private', () => true)).toMatchObject({ records: [{ rows: [{ value: 'a' }] }] });
  expect(await sinks.test('private', () => false)).toMatchObject({ ok: true, records: [] });
});

it.each([new TargetOutage('the reply was lost'), new WriterFenced('another writer')])(
  'does not repeat records that were committed before the error "$message"',
  async (error) => {
    const fault = (commit: () => void) => {
      commit();
      throw error;
    };
    await start(error.code, ['a', 'b'], { fault });
    await eventually(() => expect(sinks.list()[0]).toMatchObject({ failures: 1, state: 'running', lag: 0 }));
    await untilTarget(2, ['a', 'b']);
  },
);

it("moves the target's cursor past rejected and filtered records", async () => {
  await start('rejected', ['a', 'bad', 'b', 'bad']);
  await untilTarget(4, ['a', 'b']);
  await start('filtered', ['a', 'b'], {}, 'mqtt = ["other/#"]');
  await untilTarget(2, []);
});

it('applies a reset once, after an outage and a restart of the sink', async () => {
  await start('reset', ['a', 'b'], { offset: 2, isDown: true });
  const [position] = sinks.positions('reset')!;
  expect(await sinks.reset('reset', [{ ...position!, offset: 1 }])).toBeUndefined();
  await sinks.configure([]);
  target.isDown = false;
  await configure('reset');
  await untilTarget(2, ['b']);
  await sinks.configure([]);
  await configure('reset');
  await publish(node.broker.hub, 'reset', ['c']);
  await untilTarget(3, ['b', 'c']);
});

it("falls back to the hub's cursor if the target's is beyond the end of the log", async () => {
  await start('restored', ['a'], { offset: 50 });
  await untilTarget(1, ['a']);
  expect(node.logged.join()).toContain('sink-cursor-beyond-end');
});

it("skips nothing if a restored log grows past the target's cursor during an outage", async () => {
  await start('regrown', ['a'], { offset: 2, isDown: true });
  await publish(node.broker.hub, 'regrown', ['b', 'c']);
  target.isDown = false;
  await untilTarget(3, ['a', 'b', 'c']);
});

it.each([
  ['inserted', false, ['a', 'c', 'bad']],
  ['upserted', true, ['a', 'c', 'bad', 'c']],
])('sends a given-up record again, and keeps the newest of the %s rows', async (name, replacesRows, rows) => {
  await start(name, ['a', 'bad', 'c'], { replacesRows });
  await untilTarget(3, ['a', 'c']);
  target.isRepaired = true;
  expect(await sinks.redrive(name, node.broker.hub.topics.get(name)!.partitions, 10)).toBe(1);
  await untilTarget(3, rows);
  await eventually(() => expect(sinks.list()[0]).toMatchObject({ givenUp: 0, lag: 0 }));
});

it('does not repeat a redriven record whose response was lost', async () => {
  await start('unconfirmed', ['bad', 'b']);
  await untilTarget(2, ['b']);
  target.isRepaired = true;
  target.fault = (commit) => {
    commit();
    throw new TargetOutage('the reply was lost');
  };
  await sinks.redrive('unconfirmed', node.broker.hub.topics.get('unconfirmed')!.partitions, 10);
  await eventually(() => expect(sinks.list()[0]).toMatchObject({ givenUp: 0, lag: 0 }));
  expect(target.rows).toEqual(['b', 'bad']);
});

it('refuses to redrive a record that the target may have', async () => {
  await start('uncertain', ['bad', 'b', 'bad', 'c'], { uncertainEnd: 1 });
  await untilTarget(4, ['b', 'c']);
  target.isRepaired = true;
  const { partitions } = node.broker.hub.topics.get('uncertain')!;
  await sinks.redrive('uncertain', partitions, 10);
  await untilTarget(4, ['b', 'c', 'bad']);
  expect(sinks.givenUp('uncertain', partitions[0]!)).toEqual([
    { offset: 0, reason: expect.stringContaining('may have been redriven') },
  ]);
});

it("keeps a redrive when it learns of another copy's rejections, and warns of those it cannot learn", async () => {
  await start('inherited', ['a', 'bad', 'b']);
  await untilTarget(3, ['a', 'b']);
  target.isDown = true;
  const { partitions } = node.broker.hub.topics.get('inherited')!;
  await sinks.reset('inherited', [{ partition: partitions[0]!, offset: 0 }]);
  expect(await sinks.redrive('inherited', partitions, 10)).toBe(1);
  const behind = new CursorBehind({ offset: 3, rejected: { offsets: [1], forgottenEnd: 1 } });
  Object.assign(target, { behind, isRepaired: true, isDown: false });
  await untilTarget(3, ['a', 'b', 'bad']);
  expect(node.logged.join()).toMatch(/sink-rejections-unknown .*"fromOffset":0,"toOffset":1/);
});

it("remembers a record before the target's cursor passes it", async () => {
  let storedEnd = 0;
  const { hub } = node.broker;
  const fault = (commit: () => void) => {
    commit();
    // The record that follows the rejected one is written now, long before the cursors are due to be stored.
    storedEnd = hub.topics.partition('__sink_cursors', 0)!.highWatermark;
  };
  await start('ordered', [], { fault });
  await eventually(() => expect(sinks.positions('ordered')).toBeDefined());
  const before = hub.topics.partition('__sink_cursors', 0)!.highWatermark;
  await publish(hub, 'ordered', ['bad', 'b']);
  await untilTarget(2, ['b']);
  expect(storedEnd).toBeGreaterThan(before);
});

it('reports deleted records while the target is down, until they are dismissed', async () => {
  await start('deleted', ['a', 'b', 'c'], { isDown: true });
  const { partitions } = node.broker.hub.topics.get('deleted')!;
  await partitions[0]!.deleteRecords(2);
  expect(sinks.list()[0]!.undismissed).toMatchObject({ lost: 2 });
  expect(await sinks.dismiss('deleted', partitions)).toBe(2);
  target.isDown = false;
  await untilTarget(3, ['c']);
  expect(sinks.list()[0]!.undismissed).toMatchObject({ lost: 0 });
});
