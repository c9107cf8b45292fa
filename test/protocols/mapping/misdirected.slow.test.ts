// Records that could reach the wrong MQTT topic, and how the hub reports them.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { RecordTopic } from '../../../protocols/mapping/record-topic.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { captureCommand } from '../../src/cli/run-command.ts';
import { leave, PERSISTENT } from '../mqtt/sessions/persistence/sessions-fixture.ts';
import { BASE, rule, startMappedHub } from './hub-fixture.ts';
import { mappingRule } from './rule-fixture.ts';

async function start(toml: string, directory?: string) {
  const running = await startMappedHub(toml, directory);
  onTestFinished(() => running.stop());
  return running;
}

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  return directory.path;
}

const ORDERS = { match: 'shop/orders', topic: 'orders' };
const RETURNS = { match: 'shop/returns', topic: 'orders' };
const MINIMAL = { escape: 'minimal' } as const;

it.each([
  ['an ordinary key', [ORDERS], 'order-7', 'shop/orders', 'orders'],
  ['minimal escaping', [{ ...ORDERS, ...MINIMAL }], 'order-7', 'shop/orders', 'shop/orders'],
  ['a captured name', [{ match: 'shop/{kind}', topic: '{kind}' }], 'order-7', 'shop/orders', 'orders'],
  ['the key of a later rule', [ORDERS, RETURNS], 'shop/returns', 'shop/returns', 'shop/returns'],
  [
    'the same after a minimal rule',
    [{ ...ORDERS, ...MINIMAL }, RETURNS],
    'shop/returns',
    'shop/returns',
    'shop/orders',
  ],
  ['a key of the default mapping', [ORDERS], 'orders/7', 'orders/7', 'orders/7'],
  ['a rule that names no topic', [{ match: 'orders/all' }], 'order-7', 'orders', 'orders'],
])('maps a record with %s', (_title, rules, key, mqttTopic, legacyTopic) => {
  const mappings = new Mappings({ rules: rules.map(mappingRule) });
  const name = mappings.createTopicName('orders');
  const record = new RecordTopic(mappings);
  expect(record.readUnstored(name, Buffer.from(key)).text).toBe(mqttTopic);
  expect(record.readUnstored(name.legacy ?? name, Buffer.from(key)).text).toBe(legacyTopic);
});

it('delivers any key on the one MQTT topic of a rule', async () => {
  const { port, produce, run } = await start(BASE + rule('shop/orders', { topic: 'orders' }));
  const client = await connect(port('mqtt'));
  await subscribe(client, '#');
  await produce({ topic: 'orders', key: 'order-7' });
  expect(await client.expect('publish')).toMatchObject({ topic: 'shop/orders' });
  expect((await run('mapping resolve orders --key order-7')).out).toMatch(/mqttTopic\W+shop\/orders/);
});

it('applies a removed rule only to the records that were written under it', async () => {
  const directory = newDirectory();
  const device = { clientId: 'valve', ...PERSISTENT };
  const first = await start(BASE, directory);
  const client = await connect(first.port('mqtt'), device);
  await subscribe(client, 'plant/7');
  await leave(client);
  await first.produce({ topic: 'plant', key: 'plant/7' });
  await first.reload(BASE + rule('typo/{id}', { topic: 'plant', key: 'plant/{id}' }));
  await first.produce({ topic: 'plant', key: 'plant/8' });
  expect(await first.series('#')).toEqual(['typo/7 1', 'typo/8 1']);
  await first.reload(BASE);
  await first.produce({ topic: 'plant', key: 'plant/9' });
  expect(await first.series('#')).toEqual(['plant/7 1', 'plant/9 1', 'typo/8 1']);
  await first.stop();

  const { port, series } = await start(BASE, directory);
  expect(await series('plant/7')).toEqual(['plant/7 1']);
  expect(await (await connect(port('mqtt'), device)).expect('publish')).toMatchObject({ topic: 'plant/7' });
});

it.each([
  ['commands', { topic: 'commands' }],
  ['devices', {}],
])('reports a key in "%s" that fits no outbound rule, until the rule is corrected', async (topic, fields) => {
  const outbound = { ...fields, direction: 'out' };
  const { url, produce, reload, run } = await start(BASE + rule('devices/{id}/cmd', outbound));
  const problems = async () =>
    (await (await fetch(`${url}/api/v1/problems`)).json()).items
      .filter(({ kind }) => kind === 'mapping-key-unmatched')
      .map(({ message }) => message);
  await produce({ topic, key: 'devices/7/cmd' });
  await produce({ topic, key: 'device-7', headers: { 'mqtt.topic': 'devices/7/cmd' } });
  await produce({ topic: 'other', key: 'device-7' });
  expect(await problems()).toEqual([]);
  await produce({ topic, key: 'device-7' });
  expect(await problems()).toEqual([expect.stringMatching(/"device-7".*set key = "\{id\}"/)]);
  await run(`produce ${topic}`, 'open\n');
  expect(await problems()).toEqual([expect.stringContaining('without a key')]);
  await reload(BASE + rule('devices/{id}/cmd', { ...outbound, key: '{id}' }));
  await produce({ topic, key: 'device-7' });
  expect(await problems()).toEqual([]);
});

it.each([
  [rule('devices/*/cmd', { topic: 'commands' }), /mapping\[0\]\.match.*not a wildcard/],
  [
    rule('{site}/{id}/cmd', { topic: 'commands', key: '{id}', direction: 'out' }),
    /set key = "\{site\}\/\{id\}"/,
  ],
  [
    rule('devices/+/cmd', { topic: 'commands', key: '{clientId}', direction: 'out' }),
    /set key = "\{mqttTopic\}"/,
  ],
  [rule('devices/{id}/cmd', { topic: 'commands', key: '{id}', direction: 'out' }), /^(?!.*mapping\[0\])/s],
])('warns only of a doubtful rule: %j', async (toml, expected) => {
  const file = join(newDirectory(), 'hub.toml');
  writeFileSync(file, BASE + toml);
  const { exitCode, out, err } = await captureCommand(`check --config ${file}`, '');
  expect(out + err).toMatch(expected);
  expect(exitCode).toBe(0);
});

it('keys a publish by its authenticated user, unless the rule captures that name', async () => {
  const users = ['ann', 'bob'].map(
    (name) => `[[user]]\nname = "${name}"\npassword = "secret-${name}"\nrole = "admin"\n`,
  );
  const { port, url } = await start(
    BASE.replaceAll('anonymous = true', 'auth = ["plain"]') +
      users.join('') +
      rule('log/#', { topic: 'logs', key: '{user}:{clientId}' }) +
      rule('home/{user}', { topic: 'logs', key: '{user}' }),
  );
  for (const username of ['ann', 'bob']) {
    const client = await connect(port('mqtt'), {
      clientId: 'c',
      username,
      password: Buffer.from(`secret-${username}`),
    });
    await publish(client, 'log/1');
    await publish(client, 'home/eve');
    await leave(client);
  }
  const { out, err } = await captureCommand('consume logs --user ann', '', {
    environment: { POLYLOG_ADMIN: url, POLYLOG_PASSWORD: 'secret-ann' },
  });
  expect(err).toBe('');
  expect(
    out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).key),
  ).toEqual(['ann:c', 'eve', 'bob:c', 'eve']);
});
