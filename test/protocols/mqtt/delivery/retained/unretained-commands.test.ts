// The marks that tell a command that could not be retained from one that was cleared.
import { readFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  UnretainedCommands,
  unretainedOf,
} from '../../../../../protocols/mqtt/delivery/retained/unretained-commands.ts';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';
import { untilTrue } from '../../../../helpers/wait.ts';

const SOURCE = { topicId: 'id-of-commands', partition: 0 };
const SWEEP_MS = 30_000;
const LARGE = 'more than ten bytes';

function withMarks(hub: FakeHub, offsets: readonly number[]) {
  const unretained = new UnretainedCommands(hub.topics);
  const changes = unretained.changesFor(SOURCE, new Map(offsets.map((offset) => [offset, true])));
  for (const { topic, value } of changes) unretained.apply(topic, value);
  return { unretained, changes };
}

describe('the chunks', () => {
  it('are written and read as in the fixture', () => {
    const offsets = [0, 9, 4095, 4096, 2 ** 40 + 1];
    const { unretained, changes } = withMarks(new FakeHub(), offsets);
    const lines = changes.map(
      ({ topic, value }) => `${Buffer.from(topic).toString('hex')} ${value!.toString('hex')}\n`,
    );
    const fixture = new URL('../../../../fixtures/unretained-commands-1.txt', import.meta.url);
    expect(lines.join('')).toBe(readFileSync(fixture, 'utf8'));
    const nearby = new Set(offsets.flatMap((offset) => [Math.max(0, offset - 1), offset, offset + 1]));
    expect([...nearby].filter((offset) => unretained.includes(SOURCE, offset))).toEqual(offsets);
  });

  it.each([4096, 4097, 100_000])('keep %i separate commands, and one more rewrites one chunk', (count) => {
    const offsets = Array.from({ length: count }, (_, index) => 2 * index);
    const { unretained } = withMarks(new FakeHub(), offsets);
    expect(offsets.filter((offset) => !unretained.includes(SOURCE, offset))).toEqual([]);
    expect(offsets.filter((offset) => unretained.includes(SOURCE, offset + 1))).toEqual([]);
    const changes = unretained.changesFor(SOURCE, new Map([[1, true]]));
    expect(changes.map(({ value }) => value!.length)).toEqual([513]);
  });

  it('keep the commands of more than 10,000 partitions', () => {
    const unretained = new UnretainedCommands(new FakeHub().topics);
    const sources = Array.from({ length: 10_001 }, (_, partition) => ({ ...SOURCE, partition }));
    for (const source of sources)
      for (const { topic, value } of unretained.changesFor(source, new Map([[7, true]])))
        unretained.apply(topic, value);
    expect(sources.filter((source) => !unretained.includes(source, 7))).toEqual([]);
  });

  it.each([
    ['retention leaves a record', { logStartOffset: 4095 }, 0],
    ['retention leaves none', { logStartOffset: 4096 }, 1],
    ['another node leads the log', { logStartOffset: 4096, isEpochCommitted: false }, 0],
    ['compaction leaves a record', { compactionCount: 1, positionOf: async () => ({ baseOffset: 4095 }) }, 0],
    ['compaction leaves none', { compactionCount: 1, positionOf: async () => ({ baseOffset: 4096 }) }, 1],
    ['the log cannot be read', { compactionCount: 1, positionOf: async () => ({ refused: 'storage' }) }, 0],
  ])('are obsolete only without their records: %s', async (_, state, count) => {
    const hub = new FakeHub();
    Object.assign(hub.topics.getOrCreate('commands').partitions[0]!, state);
    expect(await withMarks(hub, [4095]).unretained.obsolete(() => true)).toHaveLength(count);
  });

  it('of an unknown topic are left to the node that leads their key', async () => {
    expect(await withMarks(new FakeHub(), [0]).unretained.obsolete(() => false)).toEqual([]);
  });
});

describe('the retained table', () => {
  /** Starting again without closing is a crash. */
  async function start(hub: FakeHub, options = {}) {
    const frontEnd = createMqttFrontEnd(hub, { retainedSizeMax: 10, ...options });
    await frontEnd.listen({ name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 10 });
    onTestFinished(() => frontEnd.close());
    return frontEnd;
  }
  const produce = (hub: FakeHub, key: string, value: string) =>
    hub.produce(key.split('/')[0]!, { key, value, headers: [['mqtt.retain', '1']] });
  const chunksIn = (hub: FakeHub) =>
    [...hub.stateLog('__mqtt_retained').live.keys()].filter((key) => key.startsWith('\0u')).length;

  it('marks only commands that were refused, until their topic is deleted', async () => {
    const hub = new FakeHub();
    await start(hub);
    await produce(hub, 'readings/plug', LARGE);
    for (const value of ['on', LARGE, 'off']) await produce(hub, 'commands/plug', value);
    await untilTrue(() => unretainedOf(hub).includes(SOURCE, 1));
    expect([0, 2].some((offset) => unretainedOf(hub).includes(SOURCE, offset))).toBe(false);
    expect(chunksIn(hub)).toBe(1);
    await hub.topics.delete('commands');
    hub.clock.advance(SWEEP_MS);
    await untilTrue(() => chunksIn(hub) === 0);
  });

  it('removes the mark of a command that recovery retains under a higher limit', async () => {
    const hub = new FakeHub();
    await start(hub);
    await produce(hub, 'commands/plug', LARGE);
    await untilTrue(() => chunksIn(hub) === 1);
    expect((await start(hub, { retainedSizeMax: 100 })).retained.count).toBe(1);
    expect(chunksIn(hub)).toBe(0);
  });

  it('removes the mark of a lost record whose offset is used again', async () => {
    const hub = new FakeHub();
    const frontEnd = await start(hub);
    await produce(hub, 'commands/plug', LARGE);
    await untilTrue(() => unretainedOf(hub).includes(SOURCE, 0));
    hub.topics.partition('commands', 0)!.loseFrom(0);
    await produce(hub, 'commands/plug', 'on');
    await untilTrue(() => frontEnd.retained.count === 1);
    expect(chunksIn(hub)).toBe(0);
  });

  it('does not mark a cleared command whose room is taken when recovery reads it again', async () => {
    const hub = new FakeHub();
    const frontEnd = await start(hub, { retainedCountMax: 1 });
    for (const [name, value, count] of [
      ['door', 'open', 1],
      ['door', '', 0],
      ['plug', 'on', 1],
    ] as const) {
      hub.clock.advance(1);
      await produce(hub, `commands/${name}`, value);
      await untilTrue(() => frontEnd.retained.count === count);
    }
    const recovered = await start(hub, { retainedCountMax: 1 });
    expect(recovered.counters.retainedRefused).toBe(1);
    expect(chunksIn(hub)).toBe(0);
  });
});
