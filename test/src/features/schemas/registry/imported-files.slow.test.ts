// Access to the files that schemas import.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { avro, avroReferringTo, registryAt } from '../../../../helpers/schema-registry.ts';
import { type SecureHub, startSecureHub } from '../../../../helpers/secure-hub.ts';

const FORBIDDEN = 40301;
const user = (name, operation, topic) =>
  `[[user]]\nname = "${name}"\npassword = "secret"\n[[access]]\nuser = "${name}"\nallow = ["${operation}"]\ntopic = "${topic}"\n`;
const CONFIG = [
  '[[listener]]\nname = "http"\nprotocol = "http"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n',
  ...['payroll', 'orders'].flatMap((topic) => [
    user(`${topic}-writer`, 'write', topic),
    user(`${topic}-reader`, 'read', topic),
  ]),
  user('auditor', 'read', '*'),
  user('contractor', 'read', '*'),
  '[[access]]\nuser = "contractor"\ndeny = ["all"]\ntopic = "payroll"\n',
].join('');

const directory = temporaryDirectory();
let hub: SecureHub;
const start = async () => {
  hub = await startSecureHub(CONFIG, { directory: directory.path });
};
beforeAll(start);
afterAll(() => hub.stop().finally(directory.remove));

const call = (name, route, body?) =>
  registryAt(`http://127.0.0.1:${hub.port('http')}`, `Basic ${btoa(`${name}:secret`)}`)(route, body);
const outcome = async (name, route, body?) => (await call(name, route, body)).body.error_code ?? 200;
const register = (name, subject, body) =>
  call(name, `POST /subjects/${encodeURIComponent(subject)}/versions`, body);
const proto = (message, ...files) => ({
  schemaType: 'PROTOBUF',
  schema: `syntax = "proto3"; ${files.map((file) => `import "${file}";`).join('')} message ${message} { int32 a = 1; }`,
  references: files.map((name) => ({ name, subject: name, version: 1 })),
});

it('shows an import only to its author and to the readers of its referrers', async () => {
  await register('payroll-writer', 'hr/money', proto('Money'));
  const { id, guid } = (await register('payroll-writer', 'salary.proto', proto('Salary', 'hr/money'))).body;
  const routes = [
    `GET /schemas/ids/${id}`,
    `GET /schemas/guids/${guid}`,
    'GET /subjects/salary.proto/versions',
    'GET /subjects/salary.proto/versions/1',
    'GET /subjects/salary.proto/versions/latest',
    'GET /subjects/hr%2Fmoney/versions/1',
  ];
  const outcomes = async (name) => new Set(await Promise.all(routes.map((route) => outcome(name, route))));
  for (const name of ['payroll-writer', 'auditor']) expect(await outcomes(name)).toEqual(new Set([200]));
  expect(await outcomes('payroll-reader')).toEqual(new Set([FORBIDDEN]));

  await register('payroll-writer', 'payroll-value', proto('Payroll', 'salary.proto'));
  for (const name of ['payroll-reader', 'auditor']) expect(await outcomes(name)).toEqual(new Set([200]));
  for (const name of ['orders-reader', 'orders-writer', 'contractor']) {
    expect(await outcomes(name)).toEqual(new Set([FORBIDDEN]));
    for (const route of ['GET /subjects', 'GET /schemas']) expect((await call(name, route)).body).toEqual([]);
  }
});

it('discloses an import neither to a new referrer nor in a compatibility check', async () => {
  const name = 'orders-writer';
  for (const subject of ['orders-key', 'Leak', 'leak.proto'])
    expect((await register(name, subject, proto('Leak', 'salary.proto'))).status).toBe(403);
  expect(await outcome(name, 'POST /compatibility/subjects/salary.proto/versions', proto('Guess'))).toBe(
    FORBIDDEN,
  );
  expect(await outcome(name, 'POST /subjects/salary.proto', proto('Guess'))).toBe(40403);
  expect((await register(name, 'salary.proto', proto('Guess'))).status).toBe(403);
  expect(await outcome(name, 'GET /subjects/salary.proto/versions/1')).toBe(FORBIDDEN);
});

it("does not disclose a topic's import through a record name that refers to the topic's subject", async () => {
  await register('payroll-writer', 'bonus.avsc', avro('Bonus'));
  await register('payroll-writer', 'payroll-Slip', avroReferringTo('Bonus', 'bonus.avsc'));
  expect((await register('payroll-writer', 'Year', avroReferringTo('HasBonus', 'payroll-Slip'))).status).toBe(
    200,
  );
  expect(await outcome('orders-reader', 'GET /subjects/bonus.avsc/versions/1')).toBe(FORBIDDEN);
});

it.each([
  ['registers', 'POST /subjects/FILE/versions'],
  ['looks up', 'POST /subjects/FILE'],
  ['checks', 'POST /compatibility/subjects/FILE/versions/latest'],
])('lets a second author who %s the same import refer to it, also after a restart', async (verb, route) => {
  const message = verb.replace(' ', '');
  const file = `${message}.proto`;
  expect(await outcome('orders-writer', `GET /subjects/${file}/versions/latest`)).toBe(40401);
  await register('payroll-writer', file, proto(message));
  expect(await outcome('orders-writer', `GET /config/${file}?defaultToGlobal=true`)).toBe(200);
  expect(await outcome('orders-writer', route.replace('FILE', file), proto(message))).toBe(200);
  await hub.stop();
  await start();
  expect(await outcome('orders-reader', `GET /subjects/${file}/versions/1`)).toBe(FORBIDDEN);
  expect((await register('orders-writer', `orders-${message}`, proto('Order', file))).status).toBe(200);
  expect(await outcome('orders-reader', `GET /subjects/${file}/versions/1`)).toBe(200);
});

it('lets any consumer read a schema that is named after its record, with its imports', async () => {
  await register('payroll-writer', 'address.proto', proto('Address'));
  const { id } = (await register('payroll-writer', 'acme.Customer', proto('Customer', 'address.proto'))).body;
  for (const route of [`GET /schemas/ids/${id}`, 'GET /subjects/address.proto/versions/1'])
    expect(await outcome('orders-reader', route)).toBe(200);
});
