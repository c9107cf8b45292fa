import { expect, it } from 'vitest';
import { parseColumnSource } from '../../../src/config/sink-postgres.ts';
import { readSink } from '../../helpers/sink-writer.ts';

const keys = { url: 'postgres://hub@db/iot', table: 'readings' };

it.each([
  ['postgres://hub@db/iot', { host: 'db', port: 5432, database: 'iot', user: 'hub', tls: undefined }],
  [
    'postgresql://[::1]:6432/my%20db?sslmode=require',
    { host: '::1', port: 6432, database: 'my db', tls: {} },
  ],
  ['postgres://localhost?host=/run/postgresql', { host: '/run/postgresql', database: undefined }],
])('resolves %s', (url, target) => {
  expect(readSink({ ...keys, url }).config?.broker.sinks?.[0]?.target).toMatchObject(target);
});

it.each([
  ['mqtt_topic', { part: 'mqtt_topic' }],
  ['level.2', { part: 'level', level: 2 }],
  ['header.mqtt.client-id', { part: 'header', name: 'mqtt.client-id' }],
  ['key', { part: 'key', path: [] }],
  ['value.a."b.c".0', { part: 'value', path: ['a', 'b.c', '0'] }],
  ...['payload', 'level.0', 'header', 'time.x', 'value.', 'value..a', 'value."a'].map((from) => [
    from,
    undefined,
  ]),
] as [string, object | undefined][])('parses the column source %s', (from, source) => {
  expect(parseColumnSource(from)).toEqual(source);
});

it.each([
  [{ url: 'postgres://db/iot?sslmode=prefer' }, /unsupported parameter/],
  [{ url: 'postgres://db/iot?password=hunter2' }, /unsupported parameter/],
  [{ table: 'a.b.c' }, /not a table name/],
  [{ columns: [{ name: 'a', from: 'payload' }] }, /cannot fill "a" from "payload"/],
  [{ columns: ['key', 'value'].map((from) => ({ name: 'a', from })) }, /lists "a" twice/],
])('rejects %j', (overrides, message) => {
  const { issues } = readSink({ ...keys, ...overrides });
  expect(issues).toMatchObject([{ message: expect.stringMatching(message) }]);
  expect(JSON.stringify(issues)).not.toContain('hunter2');
});
