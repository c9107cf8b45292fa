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
  ['postgres://db/iot', { optionalTls: 'prefer', tls: undefined }],
  ['postgres://db/iot?sslmode=disable', { optionalTls: undefined, tls: undefined }],
  ['postgres://db/iot?sslmode=prefer', { optionalTls: 'prefer', tls: undefined }],
  ['postgres://db/iot?sslmode=require&channel_binding=require', { channelBinding: 'require', tls: {} }],
  ['postgres://db/iot?channel_binding=require', { channelBinding: 'require', optionalTls: 'prefer' }],
  ['postgres://db/iot?sslmode=verify-full&sslrootcert=ca.pem', { tls: { ca: '/ca.pem' } }],
  [
    'postgres:///iot?host=/run/pg&port=5433&user=ann',
    { host: '/run/pg', port: 5433, user: 'ann', database: 'iot' },
  ],
  ['postgres://%2Frun%2Fpg:5433/iot', { host: '/run/pg', port: 5433 }],
  ['postgres://hub@/iot', { host: expect.stringMatching(/^\//), port: 5432, user: 'hub' }],
  [
    'postgres://a:1,[::1]/iot?target_session_attrs=read-write',
    { host: 'a', port: 1, otherHosts: [{ host: '::1', port: 5432 }] },
  ],
  [
    'postgres://?host=a,b&port=7&dbname=a+b',
    { port: 7, otherHosts: [{ host: 'b', port: 7 }], database: 'a+b' },
  ],
  [
    'postgres://db?connect_timeout=3&options=endpoint%3Dx',
    { connectTimeoutMs: 3000, serverOptions: 'endpoint=x' },
  ],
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
  [{ url: 'postgres://db/iot?sslmode=hunter2' }, /unsupported value for sslmode/],
  [{ url: 'postgres://db/iot?target_session_attrs=standby' }, /unsupported value/],
  [{ url: 'postgres://db/iot?sslmode=disable&channel_binding=require' }, /disables TLS/],
  [{ url: 'postgres:///iot?host=a,b,c&port=1,2' }, /one for each host/],
  [{ url: 'postgres://db/%hunter2' }, /invalid escape/],
  [{ upsert: ['id'] }, /"id", which the sink does not fill/],
  [{ rows_from: 'key.list' }, /not a path in the value/],
  [{ time_zone: 'Europe/Berlim' }, /not a time zone/],
  [{ time_zone: '+02:00' }, /not a time zone/],
  [{ url: 'postgres://db/iot?password=hunter2' }, /unsupported parameter/],
  [{ table: 'a.b.c' }, /not a table name/],
  [{ columns: [{ name: 'a', from: 'payload' }] }, /cannot fill "a" from "payload"/],
  [{ columns: ['key', 'value'].map((from) => ({ name: 'a', from })) }, /lists "a" twice/],
])('rejects %j', (overrides, message) => {
  const { issues } = readSink({ ...keys, ...overrides });
  expect(issues).toMatchObject([{ message: expect.stringMatching(message) }]);
  expect(JSON.stringify(issues)).not.toContain('hunter2');
});
