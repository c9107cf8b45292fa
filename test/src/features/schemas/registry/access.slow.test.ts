import { afterAll, beforeAll, expect, it } from 'vitest';
import { planVersion } from '../../../../../src/features/schemas/registry/plans.ts';
import { RegistryState } from '../../../../../src/features/schemas/registry/state.ts';
import { avro, avroReferringTo, type RegistryCall, registryAt } from '../../../../helpers/schema-registry.ts';
import { type SecureHub, startSecureHub } from '../../../../helpers/secure-hub.ts';

const user = (name: string, extra: string) =>
  `[[user]]\nname = "${name}"\npassword = "${name}-password"\n${extra}\n`;
const allowed = (name: string, operation: string, topic: string) =>
  user(name, `[[access]]\nuser = "${name}"\nallow = ["${operation}"]\ntopic = "${topic}"`);

let hub: SecureHub;
let url: string;
const as = (name: string): RegistryCall => registryAt(url, `Basic ${btoa(`${name}:${name}-password`)}`);
const outcome = async (name: string, route: string, body?: unknown) =>
  (await as(name)(route, body)).body.error_code ?? 200;

beforeAll(async () => {
  hub = await startSecureHub(
    [
      '[[listener]]\nname = "http"\nprotocol = "http"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n',
      user('root', 'role = "admin"'),
      allowed('producer', 'write', 'orders'),
      allowed('consumer', 'read', 'orders'),
      allowed('other', 'write', 'other'),
      allowed('slow', 'write', 'slow'),
      '[[quota]]\nuser = "slow"\nproducer_byte_rate = "100B"\n',
    ].join(''),
  );
  url = `http://127.0.0.1:${hub.port('http')}`;
});
afterAll(() => hub.stop());

it("refuses missing and wrong credentials in the registry's format", async () => {
  for (const authorization of [undefined, 'Bearer wrong'])
    expect(await registryAt(url, authorization)('GET /subjects')).toMatchObject({
      status: 401,
      body: { error_code: 40101 },
    });
});

it("applies a topic's rules to its subjects, their IDs and their references", async () => {
  const part = await as('root')('POST /subjects/secret-value/versions', avro('Part'));
  expect(await outcome('consumer', `GET /schemas/ids/${part.body.id}`)).toBe(40301);
  const whole = avroReferringTo('Part', 'secret-value');
  expect(await outcome('producer', 'POST /subjects/orders-value/versions', whole)).toBe(40301);
  await as('root')('POST /subjects/orders-value/versions', whole);
  expect(await outcome('consumer', 'GET /subjects/secret-value/versions/1')).toBe(200);
  expect(await outcome('other', 'GET /subjects/secret-value/versions/1')).toBe(40301);

  const { body } = await as('producer')('POST /subjects/orders-key/versions', avro('Key'));
  expect(await outcome('producer', 'POST /subjects/orders-key', avro('Key'))).toBe(200);
  expect(await outcome('consumer', `GET /schemas/guids/${body.guid}`)).toBe(200);
  expect(await outcome('other', `GET /schemas/ids/${body.id}`)).toBe(40301);
  expect(await outcome('consumer', 'POST /subjects/orders-key/versions', avro('Key', 'a?'))).toBe(40301);
  expect(await outcome('producer', 'DELETE /subjects/orders-key')).toBe(40301);
  for (const [name, code] of Object.entries({ producer: 40301, root: 42205 }))
    expect(await outcome(name, 'POST /subjects/orders-key/renumber', { maxId: 1, maxVersion: 1 })).toBe(code);
  expect(await outcome('producer', 'PUT /config/orders-key', { compatibility: 'NONE' })).toBe(40301);
  expect(await outcome('producer', 'PUT /mode', { mode: 'READONLY' })).toBe(40301);
  expect(await outcome('producer', 'POST /subjects/orders-key/versions', { ...avro('K'), id: 9 })).toBe(
    40301,
  );
  expect((await as('consumer')('GET /subjects')).body).toEqual(['orders-key', 'orders-value']);
  expect((await as('other')('GET /schemas')).body).toEqual([]);
});

it('lets any producer create and use a shared subject, but not change that of another', async () => {
  const route = 'POST /subjects/common-types.avsc/versions';
  expect(await outcome('consumer', route, avro('Money'))).toBe(40301);
  expect(await outcome('producer', route, avro('Money'))).toBe(200);
  expect(await outcome('other', route, avro('Money'))).toBe(200);
  expect(await outcome('other', route, avro('Money', 'a?'))).toBe(40301);
  expect(await outcome('producer', route, avro('Money', 'a?'))).toBe(200);
  expect(await outcome('other', 'GET /subjects/common-types.avsc/versions/latest')).toBe(200);
});

it('charges a stored change to the producer quota, but not a known schema', async () => {
  const route = 'POST /subjects/slow-value/versions';
  const large = {
    schema: JSON.stringify({ type: 'record', name: 'S', doc: 'x'.repeat(50_000), fields: [] }),
  };
  expect(await outcome('slow', route, large)).toBe(200);
  expect(await outcome('slow', route, avro('S', 'a?'))).toBe(42901);
  expect(await outcome('slow', route, large)).toBe(200);
  expect((await as('slow')('GET /subjects/slow-value/versions')).body).toEqual([1]);
});

it('accepts an API token', async () => {
  const created = await fetch(`${url}/api/v1/users/consumer/tokens`, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa('root:root-password')}`, 'content-type': 'application/json' },
    body: '{}',
  });
  const { token } = (await created.json()) as { token: string };
  const call = registryAt(url, `Bearer ${token}`);
  expect((await call('GET /subjects/orders-key/versions')).body).toEqual([1]);
  expect((await call('GET /subjects/slow-value/versions')).status).toBe(403);
});

it.each(['subjects', 'versions', 'bytes'])('keeps part of the %s for other users', (resource) => {
  const limits = { subjects: 1e6, versions: 1e6, settings: 1e6, bytes: 1e6 };
  const state = new RegistryState({ ...limits, [resource]: resource === 'bytes' ? 5000 : 50 });
  const add = (owner: string, n: number) => {
    const content = { type: 'JSON', text: `{"const":${n}}`, references: [] } as const;
    const imported = { id: n, version: 1, guid: undefined };
    for (const change of planVersion(state, `s${n}`, content, owner, imported).changes) state.apply(change);
  };
  expect(() => {
    for (let n = 1; n < 1000; n++) add('greedy', n);
  }).toThrow('reserved for other users');
  add('modest', 1000);
  expect(state.latest('s1000')).toBeDefined();
});
