import { parse } from 'smol-toml';
import { describe, expect, it } from 'vitest';
import { UNSET_FUTURE_LIMIT } from '../../../src/config/definitions/topic-configs.ts';
import { ruleWarnings, toRules } from '../../../src/import/access.ts';
import { toSettings } from '../../../src/import/broker-settings.ts';
import { ImportError } from '../../../src/import/errors.ts';
import { FetchedRecords, splitBatches } from '../../../src/import/fetched-records.ts';
import { SchemaIds } from '../../../src/import/schema-ids.ts';
import { toDefaults, toOverrides } from '../../../src/import/topic-configs.ts';
import { ImportEncoder } from '../../../storage/import/batches.ts';
import { recordBatch } from '../../helpers/raw-kafka.ts';

const SOURCES = { topic: 1, broker: 4, default: 5 };

it.each([
  ['retention.ms', '604800000', 'default', true, false],
  ['retention.ms', '7776000000', 'broker', true, true],
  ['retention.ms', '7776000000', 'default', true, true],
  ['segment.ms', '604800000', 'default', false, false],
  ['message.timestamp.after.max.ms', '9223372036854775807', 'default', true, true],
  ['min.insync.replicas', '1', 'broker', false, false],
  ['min.insync.replicas', '2', 'topic', true, false],
  ['flush.messages', '9223372036854775807', 'default', false, false],
  ['flush.messages', '1000', 'topic', false, true],
  ['message.format.version', '3.0-IV1', 'default', false, false],
  ['remote.storage.enable', 'true', 'topic', false, true],
  ['unclean.leader.election.enable', 'true', 'broker', false, true],
  ['vendor.setting', 'on', 'topic', false, true],
])('the config %s=%s from the %s: kept %s, listed %s', (name, value, source, isKept, isListed) => {
  const entries = [{ name, value, configSource: SOURCES[source] }];
  expect(toDefaults(entries)).toEqual(isKept && isListed ? { [name]: value } : {});
  expect(toOverrides('orders', entries)).toEqual({
    config: isKept ? { [name]: value } : {},
    omitted: isListed ? [expect.stringContaining(`${name}=${value}`)] : [],
  });
});

const UNLIMITED = '9223372036854775807';
const entriesOf = (values: object) =>
  Object.entries(values).map(([name, value]) => ({ name, value, configSource: SOURCES.broker }));

it.each([
  [{ difference: UNLIMITED }, { after: UNSET_FUTURE_LIMIT }],
  [{ difference: UNLIMITED, after: UNLIMITED, before: UNLIMITED }, { after: UNSET_FUTURE_LIMIT }],
  [{ difference: '5' }, { after: '5', before: '5' }],
  [
    { difference: '5', after: '7', before: UNLIMITED },
    { after: '7', before: '5' },
  ],
  [{ after: '3600000', before: UNLIMITED }, {}],
])('the timestamp limits %o become %o', (given, expected) => {
  const named = (limits: object) =>
    Object.fromEntries(Object.entries(limits).map(([name, ms]) => [`message.timestamp.${name}.max.ms`, ms]));
  expect(toOverrides('orders', entriesOf(named(given)))).toEqual({
    config: named(expected),
    omitted: Object.keys(expected).map(() => expect.stringContaining('as the default of new topics')),
  });
});

it('reserves schema IDs for a registry that the login may not read', async () => {
  const ids = new SchemaIds();
  await ids.readRegistry({ retrying: () => Promise.reject(new ImportError('denied', 'Cannot read')) });
  expect(ids.lastId).toBe(100_000);
});

it.each([
  [{ 'num.partitions': '1', 'log.retention.hours': '168', 'log.roll.ms': null }, ''],
  [{ 'log.retention.minutes': '5', 'log.retention.hours': '168' }, 'topics.config."retention.ms" = "5m"'],
  [
    { 'log.message.timestamp.difference.max.ms': UNLIMITED },
    `topics.config."message.timestamp.after.max.ms" = "${UNSET_FUTURE_LIMIT}"`,
  ],
  [{ 'log.retention.hours': '-1' }, 'topics.config."retention.ms" = -1'],
  [{ 'log.cleanup.policy': 'delete,compact' }, 'topics.config."cleanup.policy" = "compact,delete"'],
  [{ 'log.cleaner.min.cleanable.ratio': '0.1' }, 'topics.config."min.cleanable.dirty.ratio" = 0.1'],
  [{ 'offset.metadata.max.bytes': '8192' }, 'kafka.offset_metadata_size_max = "8KiB"'],
])('the broker settings %o become %j', (values, expected) => {
  const { toml, omitted } = toSettings(entriesOf(values), {});
  expect([parse(toml), omitted]).toEqual([parse(expected), []]);
});

it.each([
  ['offsets.retention.minutes', '2147483647'],
  ['default.replication.factor', '3'],
])('the broker setting %s=%s is listed, because the hub would refuse it', (name, value) => {
  expect(toSettings(entriesOf({ [name]: value }), {})).toMatchObject({
    toml: '',
    omitted: [expect.stringContaining(`${name}=${value}`)],
  });
});

const acl = {
  resourceType: 3,
  resourceName: 'billing',
  patternType: 3,
  principal: 'User:app',
  host: '*',
  operation: 3,
  permissionType: 2,
};

it.each([{ principal: 'Group:ops' }, { resourceType: 6 }, { host: 'gateway' }, { resourceName: '{user}' }])(
  'an ACL with %o is listed, and the others are kept',
  (change) => {
    expect(toRules([{ ...acl, ...change }, acl])).toMatchObject({
      rules: [{ user: 'app', effect: 'deny', kind: 'group', name: 'billing' }],
      omitted: [expect.stringContaining('DENY')],
    });
  },
);

it.each([
  ['User:*', 'ALLOW', 1],
  ['User:ANONYMOUS', 'ALLOW', 1],
  ['User:*', 'DENY', 0],
  ['User:app', 'ALLOW', 0],
])('the ACLs of %s with %s get %d warnings about devices', (principal, effect, count) => {
  const change = { principal, resourceType: 2, permissionType: effect === 'ALLOW' ? 3 : 2 };
  const { rules } = toRules(['a', 'b'].map((resourceName) => ({ ...acl, ...change, resourceName })));
  expect(rules).toHaveLength(2);
  expect(ruleWarnings(rules).filter((line) => line.includes('MQTT'))).toHaveLength(count);
});

describe('fetched records', () => {
  const record = (bytes: number) => ({ key: null, value: Buffer.alloc(bytes), headers: [] });
  const read = (bytes: Buffer) => new FetchedRecords(splitBatches(bytes, [])[0].batch, bytes, 0);

  it.each([
    [-1, 0],
    [-5, 1],
    [2 ** 60, 1],
  ])('with the timestamp %d get none', (timestampMs, invalidTimestamps) => {
    const records = read(recordBatch([record(1)], { timestampsMs: [timestampMs] }));
    records.nextRecord();
    expect(records).toMatchObject({ timestampMs: -1, invalidTimestamps });
  });

  it('end before a batch that is cut at any byte', () => {
    const batch = recordBatch([record(1)]);
    for (let length = 0; length < batch.length; length++)
      expect(splitBatches(Buffer.concat([batch, batch.subarray(0, length)]), [])).toHaveLength(1);
  });

  it('are stored in batches of about 1 MiB', () => {
    const batches = new ImportEncoder().records(read(recordBatch([600_000, 600_000, 1].map(record))));
    expect(Array.from(batches, ({ baseOffset, endOffset }) => [baseOffset, endOffset])).toEqual([
      [0, 2],
      [2, 3],
    ]);
  });
});
