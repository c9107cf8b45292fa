// The files that `polylog init --fleet` derives from topic templates.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import {
  DEVICE_ROLES,
  reservedNames,
  templateProblems,
} from '../../../protocols/mapping/device-templates.ts';
import { DeviceTopics } from '../../../protocols/mapping/device-topics.ts';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { RecordTopic } from '../../../protocols/mapping/record-topic.ts';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { DeviceTemplates } from '../../../protocols/port/index.ts';
import { MACHINES_DIRECTORY } from '../../../src/cli/init/cluster/layout.ts';
import { parseConfig } from '../../../src/cli/init/cluster/source-fleet.ts';
import { fleetMqttSettings, fleetTables } from '../../../src/cli/init/fleet.ts';
import { LAYOUTS } from '../../../src/cli/init/topic-layouts.ts';
import { ruleView } from '../../../src/config/definitions/access-rule.ts';
import { isAllowed, Policy } from '../../../src/security/rules/policy.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { testRandom } from '../../helpers/test-random.ts';
import { captureCommand } from './run-command.ts';

const FIXED_LEVELS = ['a', 'b', 'commands'];
const NAMES = [...FIXED_LEVELS, 'x', 'y'];
const LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\nauth = ["plain"]';

function topicsUpTo(depth: number, levels: readonly string[]): string[] {
  if (depth === 1) return [...levels];
  return [
    ...levels,
    ...topicsUpTo(depth - 1, levels).flatMap((rest) => levels.map((first) => `${first}/${rest}`)),
  ];
}

/** Lists the ways in which the generated file breaks the meaning of its templates. */
function violations(
  templates: DeviceTemplates,
  names: readonly string[],
  topics: readonly string[],
): string[] {
  const tables = fleetTables('', templates).replace('password_hash = ""', 'password = "secret"');
  const text = `${LISTENER}\n[mqtt]\nreceipts_topic = "receipts"\n${fleetMqttSettings(templates)}${tables}`;
  const { broker } = parseConfig(text, '/polylog.toml', {});
  const mappings = new Mappings({ rules: broker.mqtt.mappings });
  const rules = broker.access!.map((rule) => ruleView(rule, 'config'));
  const policy = new Policy(
    rules,
    mappings,
    () => undefined,
    false,
    () => true,
  );
  const layout = new DeviceTopics(broker.topics.deviceTemplates!);
  const reserved = reservedNames(broker.topics);
  const devices = names.filter((name) => !reserved.has(name));
  const record = new RecordTopic(mappings);
  const commands = mappings.createTopicName('commands');

  const found: string[] = [];
  for (const topic of topics) {
    const check = (holds: boolean, claim: string) => holds || found.push(`${topic} ${claim}`);
    const { kafkaTopic } = mappings.map(topic);
    const roles = devices.map((name) =>
      DEVICE_ROLES.find((role) => layout.filters(role, name).some((filter) => matchesFilter(filter, topic))),
    );
    check(roles.filter((role) => role && role !== 'broadcasts').length <= 1, 'has two owners');
    const keyed = record.readUnstored(commands, Buffer.from(topic)).text;
    check(keyed === topic || keyed === 'commands', `is delivered on ${keyed} as a key`);
    for (const [index, name] of devices.entries()) {
      const role = roles[index];
      const isCommand = role === 'commands' || role === 'broadcasts';
      const principal = { name, clientId: name, listener: 'mqtt', remoteAddress: '127.0.0.1' };
      const may = (operation: 'read' | 'write') =>
        isAllowed(policy.mqtt({ principal, operation }, topic, kafkaTopic));
      check(may('read') === isCommand, `has the wrong read right for ${name}`);
      check(may('write') === (role !== undefined && !isCommand), `has the wrong write right for ${name}`);
      if (role === undefined) continue;
      check(kafkaTopic === (isCommand ? 'commands' : role), `is stored in ${kafkaTopic}`);
      check(layout.isCommand(topic) === isCommand, 'has the wrong role');
      const hasReceipts = broker.topics.receiptFilters!.some((filter) => matchesFilter(filter, topic));
      check(hasReceipts === isCommand, 'has the wrong receipts');
      if (isCommand) check(keyed === topic, 'cannot be addressed by its key');
    }
  }
  return found.slice(0, 5);
}

test('any accepted templates give each topic one device, one direction and its Kafka topic', () => {
  const random = testRandom();
  const pick = <T>(choices: readonly T[]): T => choices[random.below(choices.length)]!;
  const template = (hasName: boolean): string => {
    const levels = Array.from({ length: 1 + random.below(2) }, () => pick([...FIXED_LEVELS, '+']));
    if (hasName) levels.splice(random.below(levels.length + 1), 0, '{user}');
    return [...levels, ...pick([[], ['#']])].join('/');
  };
  const some = (hasName = true) => Array.from({ length: 1 + random.below(2) }, () => template(hasName));
  const topics = topicsUpTo(4, NAMES);
  for (let accepted = 0; accepted < 50;) {
    const templates = { readings: some(), status: some(), commands: some(), broadcasts: some(false) };
    if (templateProblems(templates, ['receipts']).length > 0) continue;
    accepted++;
    expect(violations(templates, NAMES, topics), JSON.stringify(templates)).toEqual([]);
  }
});

test.each(Object.entries(LAYOUTS))(
  'no name lets a device into the topics of another in %s',
  (_, templates) => {
    const texts = DEVICE_ROLES.flatMap((role) => templates[role]);
    const names = [...new Set([...texts.flatMap((text) => text.match(/\b[a-z]+\b/gi)!), 'x', 'x_fb'])];
    const topics = texts.flatMap((text) =>
      names.flatMap((name) => names.map((filler) => text.replace('{user}', name).replace(/[+#]/g, filler))),
    );
    expect(violations(templates, names, [...new Set(topics)])).toEqual([]);
  },
);

async function init(options: string) {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const run = (text: string) => captureCommand(`init ${text}`, '', { workingDirectory: path });
  const read = (file = 'polylog.toml') =>
    parseConfig(readFileSync(join(path, file), 'utf8'), join(path, file), {});
  return { ...(await run(options)), path, run, read };
}

test('the default topics need neither a section nor a mapping rule', async () => {
  const { raw, broker } = (await init('--fleet')).read();
  expect(raw.values).not.toHaveProperty('device_topics');
  expect([broker.topics.deviceTemplates, broker.mqtt.mappings]).toEqual([undefined, []]);
});

const DISCOVERY = ['read homeassistant/#', 'read tasmota/discovery/#', 'write homeassistant/#'];

test.each([
  ['', []],
  ['--layout tasmota', [...DISCOVERY, 'write tasmota/discovery/#']],
  ['--layout esphome', DISCOVERY],
  ['--layout shelly --readings {user}/#', DISCOVERY],
])('init --fleet %s gives the backend the MQTT rules %j', async (options, expected) => {
  const rules = (await init(`--fleet ${options}`.trim())).read().raw.values.access;
  const ownRules = rules.filter(({ user, mqtt }) => user === 'backend' && mqtt !== undefined);
  expect(ownRules.map(({ allow, mqtt }) => `${allow} ${mqtt}`)).toEqual(expected);
});

test('a template replaces one role of a layout, on every machine of a cluster', async () => {
  const cluster = '--host hub.example --cluster hub-1,hub-2,hub-3';
  const { read } = await init(
    `--fleet --layout shelly --readings {user}/# --readings $aws/"/{user} ${cluster}`,
  );
  expect(read(`${MACHINES_DIRECTORY}/hub-2/polylog.toml`).broker.topics.deviceTemplates).toEqual({
    ...LAYOUTS.shelly,
    readings: ['{user}/#', '$aws/"/{user}'],
  });
  expect(read(`${MACHINES_DIRECTORY}/hub-2/polylog.toml`).raw.values.access).toContainEqual(
    expect.objectContaining({ user: 'backend', mqtt: 'homeassistant/#' }),
  );
});

test.each([
  ['--secure --layout tasmota', '--layout requires --fleet'],
  ['--fleet --layout zigbee', 'tasmota, esphome, shelly'],
  ['--fleet --commands cmnd/%u', '--commands "cmnd/%u" must have {user}'],
  ['--fleet --commands {user}/# --readings {user}/up', 'make that one narrower'],
  ['--fleet --host hub.example --cluster a,b,c --status status', '--status "status" must have {user}'],
  ['--secure --command-lifetime 1m', '--command-lifetime requires --fleet'],
  ['--fleet --command-lifetime 60', 'such as 90s, 10m or 2d'],
  ['--fleet --command-lifetime 3651d', 'of up to 3650d'],
  ['--renew --fleet --command-lifetime 1m', 'cannot be used with'],
  ['--renew --fleet --layout shelly', 'cannot be used with'],
])('init %s writes nothing', async (options, message) => {
  const { exitCode, err, path } = await init(options);
  expect([exitCode, err]).toEqual([2, expect.stringContaining(message)]);
  expect(existsSync(join(path, 'polylog.toml'))).toBe(false);
});

test.each([
  ['', [true, undefined], 'up to 1h, or 7d in a persistent session'],
  ['--layout tasmota', ['1m', undefined], 'up to 1m, or 7d in a persistent session'],
  ['--layout esphome', ['1m', undefined], 'raise mqtt.keep_commands'],
  ['--layout shelly', ['1m', undefined], 'up to 1m,'],
  ['--layout shelly --command-lifetime 0s', [true, '0s'], 'up to 7d'],
  ['--command-lifetime 1h30m', [true, '90m'], 'up to 90m.'],
  [
    '--command-lifetime 3650d',
    [true, '3650d'],
    'up to 7d, the retention of the topic "commands". To reach 3650d',
  ],
])('init --fleet %s sets and prints how long commands wait', async (options, values, notice) => {
  const { read, out } = await init(`--fleet ${options}`.trim());
  const { mqtt } = read().raw.values;
  expect([mqtt.keep_commands, mqtt.command_lifetime]).toEqual(values);
  expect(out).toContain(notice);
});

test.each([
  ['', [false, 0, 0]],
  ['keep_commands = true', [true, undefined, 0]],
  ['keep_commands = "TRUE"', [true, undefined, 0]],
  ['keep_commands = "0s"', [true, 0, 0]],
  ['keep_commands = true\ncommand_lifetime = "0s"', [true, 0, 0]],
  ['keep_commands = true\ncommand_lifetime = "2s"', [true, 2000, 2000]],
  ['keep_commands = "false"\ncommand_lifetime = "2s"', [false, 2000, 2000]],
  ['keep_commands = "1s"\ncommand_lifetime = "2s"', [true, 1000, 2000]],
])('the lifetimes of commands follow from %j', (keys, expected) => {
  const { mqtt } = parseConfig(`${LISTENER}\n[mqtt]\n${keys}`, '/polylog.toml', {}).broker;
  expect([mqtt.keepCommands, mqtt.keptLifetimeMs, mqtt.commandLifetimeMs]).toEqual(expected);
});

test.each(['"60"', '"soon"', '"3651d"', '60'])('keep_commands = %s is refused', (value) => {
  const text = `${LISTENER}\n[mqtt]\nkeep_commands = ${value}`;
  expect(() => parseConfig(text, '/polylog.toml', {})).toThrow(/keep_commands.*true, false or/);
});

test('every machine of a new cluster gets the lifetime of commands', async () => {
  const { read, out } = await init('--fleet --command-lifetime 5m --host hub.example --cluster a,b,c');
  expect(read(`${MACHINES_DIRECTORY}/b/polylog.toml`).broker.mqtt.commandLifetimeMs).toBe(300_000);
  expect(out).toContain('up to 5m.');
});

test('--cluster does not ignore templates for an existing fleet', async () => {
  const { run } = await init('--fleet --host hub.example');
  expect((await run('--fleet --layout shelly --cluster a,b,c')).err).toContain('only for a new fleet');
  expect((await run('--fleet --command-lifetime 1m --cluster a,b,c')).err).toContain('only to a new fleet');
});

test('the configuration refuses overlapping templates', () => {
  const text = `${LISTENER}\n[device_topics]\nbroadcasts = ["commands/#"]`;
  expect(() => parseConfig(text, '/polylog.toml', {})).toThrow(/device_topics\.commands.*overlaps/);
});
