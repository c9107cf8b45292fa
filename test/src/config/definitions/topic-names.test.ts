import { expect, test } from 'vitest';
import {
  collisionKeyOf,
  illegalTopicName,
  isReservedTopicName,
} from '../../../../src/config/definitions/topic-names.ts';

test.each(['a', 'A.b_c-9', '...', 'x'.repeat(249), '__mine'])('%s is a legal topic name', (name) => {
  expect(illegalTopicName(name)).toBeUndefined();
});

test.each([
  ['', 'must not be empty'],
  ['.', 'must not be "."'],
  ['..', 'must not be "."'],
  ['x'.repeat(250), 'longer than 249 characters'],
  ['a/b', 'may contain only'],
  ['größe', 'may contain only'],
  ['a b', 'may contain only'],
  ['a\n', 'may contain only'],
  ['a\0', 'may contain only'],
])('rejects the topic name %j', (name, reason) => {
  expect(illegalTopicName(name)).toContain(reason);
});

test('names that differ only in "." and "_" collide', () => {
  expect(collisionKeyOf('a.b_c')).toBe(collisionKeyOf('a_b.c'));
  expect(collisionKeyOf('a-b')).not.toBe(collisionKeyOf('a_b'));
});

test('reserves internal topic names but not other names with leading underscores', () => {
  expect(['__consumer_offsets', '__mqtt_retained', '__cluster_metadata'].every(isReservedTopicName)).toBe(
    true,
  );
  expect(['__debezium-heartbeat.x', '_schemas', 'consumer_offsets'].some(isReservedTopicName)).toBe(false);
});
