// Likely mistakes in the rules that an administrator adds.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type GeneratedFleet, startGeneratedFleet } from '../../../helpers/generated-fleet.ts';
import { TEST_ACTOR } from '../../../helpers/secure-hub.ts';

const DECLARED = '\n[[access]]\nuser = "old "\nallow = ["read"]\nmqtt = "readings/old-*/#"\n';

let fleet: GeneratedFleet;
beforeAll(async () => {
  fleet = await startGeneratedFleet((text) => text + DECLARED);
});
afterAll(() => fleet.stop());

const isStored = (fields) =>
  fleet.hub.rules.list().some((rule) => Object.entries(fields).every(([key, value]) => rule[key] === value));

async function post(...rules) {
  const response = await fetch(`http://127.0.0.1:${fleet.port('local')}/api/v1/access/rules`, {
    method: 'POST',
    headers: {
      authorization: `Basic ${btoa(`admin:${fleet.read('admin.password').trim()}`)}`,
      'content-type': 'application/json',
    },
    body: JSON.stringify({
      rules: rules.map((rule) => ({
        user: 'backend',
        effect: 'allow',
        operations: ['read'],
        kind: 'mqtt',
        name: 'a',
        ...rule,
      })),
    }),
  });
  return { status: response.status, ...(await response.json()) };
}

test.each(['readings/acme-*/#', 'readings/*/temp', '*'])(
  'an allow rule for %s needs --force',
  async (name) => {
    const command = `access allow backend read --mqtt ${name}`;
    expect(await fleet.polylog(command)).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining('no wildcard'),
    });
    expect(isStored({ kind: 'mqtt', name })).toBe(false);
    expect(await fleet.polylog(`${command} --force`)).toMatchObject({ exitCode: 0, err: '' });
    expect(isStored({ kind: 'mqtt', name })).toBe(true);
    expect(await fleet.polylog(command)).toMatchObject({ exitCode: 0 });
  },
);

test('a deny rule with * is saved with a warning, and a prefix of a topic without one', async () => {
  expect(await fleet.polylog('access deny backend read --mqtt other/acme-*')).toMatchObject({
    exitCode: 0,
    err: expect.stringContaining('warning: The level "acme-*"'),
  });
  expect(await fleet.polylog('access allow backend read --topic acme-*')).toMatchObject({
    exitCode: 0,
    err: '',
  });
});

test.each([
  [{ name: 'x/y*' }, 'rules.1.name'],
  [{ user: 'backend ' }, 'rules.1.user'],
  [{ user: '\u00a0backend', effect: 'deny' }, 'rules.1.user'],
])('a request with the rule %j adds nothing', async (rule, field) => {
  expect(await post({ name: 'valid' }, rule)).toMatchObject({ status: 400, error: { field } });
  expect(isStored({ name: 'valid' })).toBe(false);
});

test('a rule for an unknown user is saved, and the answer says so', async () => {
  expect(await post({ user: 'bakend' }, { user: 'bakend', name: 'b' })).toMatchObject({
    status: 201,
    warnings: [expect.stringContaining('No user is named "bakend"')],
  });
  const { exitCode, out, err } = await fleet.polylog('access allow later read --topic a --output json');
  expect([exitCode, JSON.parse(out).user, err]).toEqual([0, 'later', expect.stringContaining('"later"')]);
});

test('selectors, devices and an existing user with a space get no warning', async () => {
  await fleet.addDevice('pump-7');
  await fleet.hub.users.put(TEST_ACTOR, 'spaced ', {}, 'create');
  const answer = await post(...['*', '@devices', 'ANONYMOUS', 'pump-7', 'spaced '].map((user) => ({ user })));
  expect([answer.status, answer.warnings]).toEqual([201, undefined]);
});

test("the file's rules and an imported ACL file still load", async () => {
  expect(isStored({ user: 'old ', name: 'readings/old-*/#' })).toBe(true);
  writeFileSync(join(fleet.directory, 'acl'), 'user legacy\ntopic read stars/*/#\n');
  expect(await fleet.polylog('access import acl')).toMatchObject({ exitCode: 0 });
  expect(isStored({ user: 'legacy', name: 'stars/*/#' })).toBe(true);
});
