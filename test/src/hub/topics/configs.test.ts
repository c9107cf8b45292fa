import { expect, test } from 'vitest';
import {
  applyConfigChanges,
  checkTopicConfig,
  effectiveLogConfig,
  effectiveTopicConfig,
  isWithoutEffect,
  valueInEffect,
} from '../../../../src/hub/topics/configs.ts';

test.each([
  ['segment.bytes', '1048576'],
  ['max.message.bytes', '0'],
  ['message.timestamp.type', 'LogAppendTime'],
  ['cleanup.policy', 'delete'],
  ['cleanup.policy', 'compact'],
  ['cleanup.policy', 'compact, delete'],
  ['cleanup.policy', ''],
  ['min.insync.replicas', '1'],
  ['retention.ms', '1000'],
  ['retention.ms', '-1'],
  ['retention.bytes', '-1'],
  ['flush.messages', '9223372036854775807'],
  ['min.cleanable.dirty.ratio', '0.1'],
  ['compression.type', 'uncompressed'],
])('%s=%s is accepted and has an effect', (name, value) => {
  expect(checkTopicConfig({ [name]: value })).toBeUndefined();
  expect(isWithoutEffect(name, value)).toBe(false);
});

test.each([
  ['remote.storage.enable', 'FALSE'],
  ['file.delete.delay.ms', '0'],
])('%s=%s is accepted and matches the actual behaviour', (name, value) => {
  expect(checkTopicConfig({ [name]: value })).toBeUndefined();
  expect(isWithoutEffect(name, value)).toBe(false);
});

test.each([
  ['compression.zstd.level', '1'],
  ['preallocate', 'true'],
  ['segment.jitter.ms', '1000'],
  ['index.interval.bytes', '0'],
  ['file.delete.delay.ms', '1000'],
  ['local.retention.ms', '1000'],
  ['unclean.leader.election.enable', 'true'],
  ['leader.replication.throttled.replicas', '*'],
  ['follower.replication.throttled.replicas', '0:1, 1:2'],
  ['internal.segment.bytes', '100'],
  ['min.insync.replicas', '2'],
])('%s=%s is accepted and changes nothing', (name, value) => {
  const config = { [name]: value };
  expect(checkTopicConfig(config)).toBeUndefined();
  expect(isWithoutEffect(name, value)).toBe(true);
  expect(effectiveTopicConfig(config, {})).toEqual(effectiveTopicConfig({}, {}));
  expect(effectiveLogConfig(config, {})).toEqual(effectiveLogConfig({}, {}));
});

test.each([
  ['remote.storage.enable', 'true', 'false (tiered storage is not supported)'],
  ['compression.gzip.level', '0', '-1 or an integer from 1 to 9'],
  ['leader.replication.throttled.replicas', 'all', '"*" or a list'],
  ['retention.ms', 'abc', 'an integer from -1'],
  ['retention.ms', '-2', 'an integer'],
  ['retention.ms', '9223372036854775808', 'an integer'],
  ['retention.bytes', '1.5', 'an integer'],
  ['segment.bytes', '1', 'an integer from 1024 to 2147483647'],
  ['segment.bytes', '2147483648', 'an integer'],
  ['max.message.bytes', '-1', 'an integer from 0'],
  ['message.timestamp.type', 'Never', 'one of CreateTime, LogAppendTime'],
  ['cleanup.policy', 'shred', 'a list of compact, delete'],
  ['cleanup.policy', 'compact,', 'a list of compact, delete'],
  ['min.insync.replicas', '0', 'an integer from 1'],
  ['compression.type', 'brotli', 'one of'],
  ['min.cleanable.dirty.ratio', '2', 'a number from 0 to 1'],
  ['unclean.leader.election.enable', 'maybe', 'true or false'],
])('%s=%s is out of range', (name, value, expected) => {
  expect(checkTopicConfig({ [name]: value })).toContain(`must be ${expected}`);
});

test('rejects an unknown config name', () => {
  expect(checkTopicConfig({ 'retention.sm': '-1' })).toBe('unknown topic config "retention.sm"');
});

test('precedence is topic override, hub default, built-in default', () => {
  const overrides = { 'segment.bytes': ' 2048 ' };
  const defaults = { 'segment.bytes': '4096', 'message.timestamp.type': 'LogAppendTime' };
  expect(effectiveTopicConfig(overrides, defaults)).toEqual({
    cleanupPolicy: 'delete',
    maxMessageBytes: 1048588,
    messageTimestampType: 'LogAppendTime',
    messageTimestampBeforeMaxMs: Number.POSITIVE_INFINITY,
    messageTimestampAfterMaxMs: 3_600_000,
    minInsyncReplicas: 1,
  });
  expect(effectiveLogConfig(overrides, defaults).segmentBytes).toBe(2048);
  expect(valueInEffect('max.message.bytes', overrides, defaults)).toBe('1048588');
});

test('unlimited values become Infinity in the log config', () => {
  expect(effectiveLogConfig({ 'retention.ms': '-1', 'flush.ms': '9223372036854775807' }, {})).toMatchObject({
    retentionMs: Number.POSITIVE_INFINITY,
    flushMs: Number.POSITIVE_INFINITY,
    retentionBytes: Number.POSITIVE_INFINITY,
  });
});

test('cleanup.policy accepts both policies in any order and spacing', () => {
  const overrides = { 'cleanup.policy': 'delete, compact' };
  expect(effectiveTopicConfig(overrides, {}).cleanupPolicy).toBe('compact,delete');
  expect(effectiveLogConfig(overrides, {})).toMatchObject({ compacts: true, deletes: true });
  expect(effectiveLogConfig({}, {})).toMatchObject({ compacts: false, deletes: true });
});

test('an empty list of policies keeps everything', () => {
  expect(effectiveLogConfig({ 'cleanup.policy': '' }, {})).toMatchObject({ deletes: false, compacts: false });
});

const change = (name: string, operation: 'set' | 'delete' | 'append' | 'subtract', value = '') => [
  { name, operation, value },
];

test('applies set, delete, append and subtract', () => {
  const overrides = { 'retention.ms': '1' };
  const changed = (changes: ReturnType<typeof change>) => applyConfigChanges(overrides, {}, changes);
  expect(changed(change('retention.ms', 'set', '2'))).toEqual({ config: { 'retention.ms': '2' } });
  expect(changed(change('retention.ms', 'delete'))).toEqual({ config: {} });
  expect(changed(change('no.such', 'delete'))).toEqual({ config: overrides });
  expect(changed(change('cleanup.policy', 'append', 'compact,delete'))).toEqual({
    config: { ...overrides, 'cleanup.policy': 'delete,compact' },
  });
  expect(changed(change('cleanup.policy', 'subtract', 'delete'))).toEqual({
    config: { ...overrides, 'cleanup.policy': '' },
  });
});

test.each([
  [change('retention.ms', 'append', '5'), 'is not a list'],
  [change('retention.ms', 'set', 'soon'), 'must be an integer'],
  [change('no.such', 'set', '1'), 'unknown topic config'],
  [change('__proto__', 'set', '1'), 'unknown topic config'],
  [change('constructor', 'append', '1'), 'unknown topic config'],
  [change('cleanup.policy', 'append', 'shred'), 'a list of'],
  [[...change('min.compaction.lag.ms', 'set', '9'), ...change('max.compaction.lag.ms', 'set', '8')], 'above'],
])('rejects an invalid change: %j', (changes, problem) => {
  expect(applyConfigChanges({}, {}, changes)).toEqual({ problem: expect.stringContaining(problem) });
});
