import { expect, it } from 'vitest';
import { configErrors, LISTENER, validConfig } from './fixtures.ts';

const sink = (url: string, extra = '', topics = '["plant"]') =>
  `${LISTENER}[[sink]]\nname = "out"\ntopics = ${topics}\nurl = "${url}"\n${extra}\n`;

it.each([
  [
    'kafka://a.invalid,[::1]:9093',
    '',
    { kind: 'kafka', brokers: ['a.invalid:9092', '[::1]:9093'], tls: undefined },
  ],
  ['kafkas://a.invalid:1', '', { kind: 'kafka', tls: {} }],
  [
    'postgres://hub:p%2Fw@db.invalid/iot',
    'table = "t"',
    { kind: 'postgres', user: 'hub', password: 'p/w', url: 'postgres://db.invalid/iot' },
  ],
  ['https://a.invalid/token?key=1', '', { kind: 'http', displayUrl: 'https://a.invalid', tls: {} }],
  ['http://a.invalid', 'reject_statuses = [409]', { rejectStatuses: [409] }],
  ['file:///mnt/lake/', '', { kind: 'parquet', displayUrl: 'file:///mnt/lake', columns: [] }],
  ['file:///lake', 'columns = [{ name = "at", from = "time" }]', { columns: [{ type: 'timestamp' }] }],
])('resolves %s', (url, extra, target) => {
  expect(validConfig(sink(url, extra)).broker.sinks).toMatchObject([{ target }]);
});

const HTTP = 'http://a.invalid/hidden';

it.each([
  [sink('ftp://u:hidden@a.invalid'), 'must be a postgres, kafka'],
  [sink('postgres://u:1/hidden@a.invalid/db', 'table = "t"'), 'must be a postgres, kafka'],
  [sink('http://u:%hidden@a.invalid'), 'must be a postgres, kafka'],
  [sink('postgres://a.invalid/db'), 'name the table'],
  [sink('kafka://a.invalid', 'decode = true'), 'does not apply to kafka sinks'],
  [sink(HTTP, 'reject_statuses = [200]'), '400'],
  [sink('http:///hidden'), 'must be a postgres, kafka'],
  [sink(HTTP, 'table = "t"'), 'applies only to postgres sinks'],
  [sink(HTTP, 'headers = ["X-Token: hidden\\r\\nX-Other: 1"]'), 'invalid header at position 1'],
  [sink(HTTP, 'headers = ["Content-Length: 1"]'), 'cannot set Content-Length'],
  [sink(HTTP, 'password = "hidden"'), 'a password needs a user name'],
  [sink(HTTP, 'dead_letter_topic = "plant"'), 'the sink copies this topic'],
  [sink(HTTP, 'mqtt = ["a/#/b"]'), 'is not a plain topic filter'],
  [sink(HTTP, 'where = "a > 1 or b"'), 'is not a comparison'],
  [
    sink('postgres://a.invalid/db', 'table = "t"\nwhere = "a"\nupsert = ["key"]'),
    'cannot be used with upsert',
  ],
  [sink(HTTP, 'linger = "2m"'), 'must be at most 1m'],
  [sink(HTTP, 'region = "a"'), 'applies only to parquet sinks'],
  [sink('s3://id:hidden@bucket/a'), 'must be a postgres, kafka'],
  [sink('s3://bucket/a', 'region = "a"\nsecret_access_key = "hidden"'), 'needs explicit keys'],
  [
    sink('s3://bucket/a', 'region = "a"\ncredentials = "aws"\nsession_token = "hidden"'),
    'cannot be used with credentials',
  ],
  [sink('file:///lake', 'session_token = "hidden"'), 'applies only to an s3:// URL'],
  [sink('file:///lake', 'upsert = ["key"]'), 'applies only to postgres sinks'],
  [sink('file:///lake', 'columns = [{ name = "Date", from = "time" }]'), 'cannot name a column "Date"'],
  [sink('file:///lake', 'columns = [{ name = "a", from = "value.a" }]'), 'has no type for "a"'],
  [
    sink('file:///lake', 'columns = [{ name = "a", from = "key" }, { name = "A", from = "key" }]'),
    'readers ignore case',
  ],
  [
    sink('file:///lake/', '[[sink]]\nname = "b"\ntopics = ["b"]\nurl = "file:///lake/b"'),
    'overlaps that of sink "out"',
  ],
  [sink(HTTP, '', '["a*b"]'), 'cannot be copied'],
  [sink(HTTP, '', '["__sink_cursors"]'), 'the topic is internal'],
])('rejects case %# without quoting a secret', (text, message) => {
  const errors = configErrors(text);
  expect(errors).toEqual([expect.stringContaining(message)]);
  expect(errors[0]).not.toContain('hidden');
});
