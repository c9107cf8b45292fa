import { expect, test } from 'vitest';
import { matchesFilter } from '../../../../../protocols/mapping/topic-filter.ts';
import {
  encodeCheckpoint,
  restoreCheckpoint,
} from '../../../../../protocols/mqtt/delivery/last/checkpoint.ts';
import type { LastValueIndex } from '../../../../../protocols/mqtt/delivery/last/last-value-index.ts';
import { indexedPartition, publishedRecords } from './index-fixture.ts';

function search(index: LastValueIndex, filter: string, limit = 1e6) {
  const values = [];
  const query = { filter, after: undefined, limit, allows: () => true };
  for (let page = []; ; page = []) {
    while (!index.search(query, page));
    values.push(...page);
    if (page.length < limit) return values;
  }
}

test('searches agree with a model through additions, removals and a checkpoint', async () => {
  let seed = Number(process.env['POLYLOG_PROPERTY_SEED'] ?? 1);
  const below = (bound: number) => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % bound;
  };
  const LEVELS = ['a', 'a-b', 'b', '', '$x', 'é', '\u{1f331}', '\uf8ff', 'ab', 'c'];
  const path = (levels: string[]) =>
    Array.from({ length: 1 + below(4) }, () => levels[below(levels.length)]).join('/');
  const { index, partition, source } = indexedPartition(1e9);
  const model = new Map<string, number>();
  for (let offset = 0; offset < 12_000; offset += 2000) {
    const topics = Array.from({ length: 2000 }, () => path(LEVELS) || 'empty');
    index.addBatch(source, publishedRecords(topics, offset), offset);
    for (const [at, topic] of topics.entries()) model.set(topic, offset + at);
    partition.logStartOffset = offset / 2;
    for (const [topic, last] of model) if (last < offset / 2) model.delete(topic);
    for (let row = index.sweep(1); row !== 0;) row = index.sweep(row);
    expect(index.table.size).toBe(model.size);
  }
  source.position = 12_000;
  const restored = indexedPartition(1e9);
  const topics = { getById: () => ({ partitions: [restored.partition] }) };
  await restoreCheckpoint(Buffer.concat(await encodeCheckpoint(index, 'r')), restored.index, 'r', topics);
  const key = (topic: string) => topic.replaceAll('/', '\0');
  const sorted = [...model].sort(([left], [right]) => (key(left) < key(right) ? -1 : 1));
  for (let count = 0; count < 60; count++) {
    const filter = count === 0 ? '#' : `${path([...LEVELS, '+', '+', '+'])}${below(2) ? '/#' : ''}` || '+';
    const found = search(count % 2 ? index : restored.index, filter, 1 + below(40));
    expect(
      found.map(({ topic, offset }) => [topic, offset]),
      filter,
    ).toEqual(sorted.filter(([topic]) => matchesFilter(filter, topic)));
  }
});

test('a checkpoint shares long names with the table, and stays valid while the table grows', async () => {
  const { index, source } = indexedPartition(1e9);
  const names = Array.from({ length: 9 }, (_, at) => `${at}/${'x'.repeat(at % 2 ? 5 : 20_000)}`);
  index.addBatch(source, publishedRecords(names.slice(0, 3), 0), 0);
  source.position = 3;
  const pieces = await encodeCheckpoint(index, 'r');
  expect(pieces.filter(({ buffer }) => buffer === index.table.names.buffer)).toHaveLength(2);
  index.addBatch(source, publishedRecords(names.slice(3), 3), 3);
  const restored = indexedPartition(1e9);
  const topics = { getById: () => ({ partitions: [restored.partition] }) };
  await restoreCheckpoint(Buffer.concat(pieces), restored.index, 'r', topics);
  expect(search(restored.index, '#').map(({ topic }) => topic)).toEqual(names.slice(0, 3));
  expect(search(index, '#').map(({ topic }) => topic)).toEqual(names);
});

test.each([
  ['a known user in the same branch', 'shared/', 'mallory', 'shared/alice', 'alice'],
  ['a first level', 'flood/', '', 'garden/soil', ''],
  ['a sibling branch', 'devices/mallory/', '', 'devices/alice/temp', ''],
])('a flood from %s leaves room for others', (_, prefix, flooder, topic, user) => {
  const { index, source, partition } = indexedPartition(1_000_000, (clientId) => clientId || undefined);
  const flood = Array.from({ length: 20_000 }, (_, at) => `${prefix}${at}/x`);
  index.addBatch(source, publishedRecords(flood, 0, flooder), 0);
  index.addBatch(source, publishedRecords([topic, flood[0]!], 20_000, user), 0);
  expect(search(index, topic)).toHaveLength(1);
  expect(search(index, flood[0]!)).toMatchObject([{ offset: 20_001 }]);
  expect(search(index, flood.at(-1)!)).toEqual([]);
  expect([source.hasOmissions, index.bytes <= 1_000_000]).toEqual([true, true]);

  partition.logStartOffset = 20_002;
  for (let row = index.sweep(1); row !== 0;) row = index.sweep(row);
  expect([source.hasOmissions, index.bytes]).toEqual([false, 0]);
});
