// The changes of the generated test. Each changes the hub and the model, and returns its description.
import { pbkdf2Sync } from 'node:crypto';
import { expect } from 'vitest';
import type { SeededRandom } from '../../../simulation/random.ts';
import { AREAS, DECLARED_USER, DEVICES, MECHANISMS, type Model, NAMES, PEOPLE, type Rule } from './model.ts';
import { connectUnderName, logsIn } from './probes.ts';
import type { Site } from './site.ts';

export interface World {
  readonly site: Site;
  readonly model: Model;
  readonly random: SeededRandom;
  /** Each function restores one point, in the hub and in the model. */
  readonly points: ((hasOldLogins: boolean) => Promise<void>)[];
}

/** Returns undefined, without a change, if the step does not apply now. */
type Step = (world: World) => Promise<string | undefined>;

const INTERFACES = ['cli', 'api', 'dashboard'];
const RULE_NAMES = {
  topic: ['orders', 'payroll', 'pay*', '*'],
  mqtt: ['orders/a/#', 'orders/#', 'payroll/#', '+/a/#', '#'],
};
const ROLES = [undefined, undefined, 'viewer', 'operator', 'admin'];

const newPassword = (random: SeededRandom) => random.uuid();

/** Makes a change with a command, or with the equivalent request. */
async function change(
  { site }: World,
  via: string,
  command: string,
  route: string,
  body?: object,
  input = '',
) {
  if (via !== 'cli') return site[via](route, body);
  const { exitCode, err } = await site.cli(command, input);
  expect(exitCode, `${command}: ${err}`).toBe(0);
}

const changePerson: Step = async (world) => {
  const { model, random } = world;
  const [name, via, password] = [random.pick(PEOPLE), random.pick(INTERFACES), newPassword(random)];
  const user = model.users.get(name);
  const verb = user === undefined ? 'create' : random.pick(['passwd', 'passwd', 'alter', 'alter', 'delete']);
  const command = `users ${verb} ${name}`;
  if (verb === 'alter') {
    const role = random.pick(ROLES);
    const isFirstRole = role !== undefined && user!.role === undefined;
    const flags = `--role ${role ?? 'none'}${isFirstRole ? ' --new-password' : ''}`;
    const body = { role: role ?? null, ...(isFirstRole && { password }) };
    await change(world, via, `${command} ${flags}`, `PATCH users/${name}`, body, password);
    user!.role = role;
    if (isFirstRole) model.setPassword(name, password);
    return `${command} ${role} (${via})`;
  }
  if (verb === 'delete') {
    await change(world, via, command, `DELETE users/${name}`);
    model.users.delete(name);
    model.rules = model.rules.filter(
      (rule) => rule.user !== name || rule.effect === 'deny' || rule.isDeclared,
    );
  } else {
    const [route, body] = user ? [`PATCH users/${name}`, { password }] : ['POST users', { name, password }];
    await change(world, via, command, route, body, password);
    model.setPassword(name, password);
  }
  return `${command} (${via})`;
};

const changeScram: Step = async ({ site, model, random }) => {
  const [name, index] = [random.pick(PEOPLE), random.below(2)];
  const mechanism = MECHANISMS[index];
  const credential = { name, mechanism: index + 1 };
  if (model.users.get(name)?.passwords[mechanism] !== undefined && random.chance(0.3)) {
    await site.kafka('AlterUserScramCredentials', { deletions: [credential], upsertions: [] });
    model.deleteScram(name, mechanism);
    return `delete ${mechanism} of ${name} (kafka)`;
  }
  const [password, salt] = [newPassword(random), Buffer.from(random.uuid())];
  const saltedPassword = pbkdf2Sync(password, salt, 4096, 32 << index, `sha${256 << index}`);
  const upsertions = [{ ...credential, iterations: 4096, salt, saltedPassword }];
  await site.kafka('AlterUserScramCredentials', { deletions: [], upsertions });
  model.setScram(name, mechanism, password);
  return `set ${mechanism} of ${name} (kafka)`;
};

const changeDeclaredUser: Step = async ({ site, model, random }) => {
  if (random.chance(0.25)) model.users.delete(DECLARED_USER);
  else {
    model.setPassword(DECLARED_USER, newPassword(random));
    model.users.get(DECLARED_USER)!.role = random.pick(ROLES);
  }
  const way = random.pick(['reload', 'reload', 'restart']);
  await site[way]();
  return `declare ${JSON.stringify(model.users.get(DECLARED_USER))} (${way})`;
};

const describe = ({ effect, user, operation, kind, name }: Rule) =>
  `${effect} ${user} ${operation} --${kind} ${name}`;

function apiRule({ user, effect, operation, kind, name }: Rule) {
  const prefixed = /.\*$/.test(name);
  return { user, effect, operations: [operation], kind, name: prefixed ? name.slice(0, -1) : name, prefixed };
}

function kafkaAcl(rule: Rule) {
  const { name, prefixed } = apiRule(rule);
  const codes = {
    operation: rule.operation === 'all' ? 2 : 3,
    permissionType: rule.effect === 'deny' ? 2 : 3,
  };
  const [principal, pattern] = [`User:${rule.user}`, prefixed ? 4 : 3];
  return {
    creation: {
      resourceType: 2,
      resourceName: name,
      resourcePatternType: pattern,
      principal,
      host: '*',
      ...codes,
    },
    filter: {
      resourceTypeFilter: 2,
      resourceNameFilter: name,
      patternTypeFilter: pattern,
      principalFilter: principal,
      hostFilter: null,
      ...codes,
    },
  };
}

const addRule: Step = async (world) => {
  const { site, model, random } = world;
  const kind = random.pick(['topic', 'mqtt'] as const);
  const via = random.pick([...INTERFACES, 'file', ...(kind === 'topic' ? ['kafka', 'kafka'] : [])]);
  const rule: Rule = {
    user: random.pick([...NAMES, ...NAMES, '*', '@devices']),
    effect: random.chance(0.65) ? 'allow' : 'deny',
    operation: random.pick(['read', 'all']),
    kind,
    name: random.pick(RULE_NAMES[kind]),
    isDeclared: via === 'file',
  };
  if (model.rules.some((other) => describe(other) === describe(rule))) return undefined;
  model.rules.push(rule);
  if (via === 'file') await site.reload();
  else if (via === 'kafka') await site.kafka('CreateAcls', { creations: [kafkaAcl(rule).creation] });
  else await change(world, via, `access ${describe(rule)}`, 'POST access/rules', { rules: [apiRule(rule)] });
  return `${describe(rule)} (${via})`;
};

const deleteRule: Step = async (world) => {
  const { site, model, random } = world;
  const rule = random.pick(model.rules);
  if (rule === undefined) return undefined;
  const via = rule.isDeclared
    ? 'file'
    : random.pick([...INTERFACES, ...(rule.kind === 'topic' ? ['kafka', 'kafka'] : [])]);
  model.rules = model.rules.filter((other) => other !== rule);
  if (via === 'file') await site.reload();
  else if (via === 'kafka') await site.kafka('DeleteAcls', { filters: [kafkaAcl(rule).filter] });
  else {
    const { items } = await site.api('GET access/rules');
    const { id } = items.find((item) => expect.objectContaining(apiRule(rule)).asymmetricMatch(item));
    await change(world, via, `access delete ${id}`, `DELETE access/rules/${id}`);
  }
  return `delete ${describe(rule)} (${via})`;
};

/** The password in the device's row of the commands' file. */
function rowPassword({ site }: World, name: string): string | undefined {
  try {
    return JSON.parse(site.read('devices.json')).find(({ username }) => username === name)?.password;
  } catch (error) {
    if (error.code !== 'ENOENT') throw error;
  }
}

/** Returns the password that the hub or the command has generated, if any. */
async function changeDevice(world: World, via: string, verb: string, name: string, flags = '', fields = {}) {
  const command = `devices ${verb} ${name} --out devices.json${flags}`;
  const answer = await change(world, via, command, `POST device-logins:${verb}`, {
    devices: [{ name }],
    ...fields,
  });
  if (via === 'cli') return rowPassword(world, name);
  expect(answer.results).toMatchObject([{ outcome: 'changed' }]);
  return answer.results[0].password;
}

const advanceDevice: Step = async (world) => {
  const { site, model, random } = world;
  const name = random.pick(DEVICES);
  const user = model.users.get(name);
  const row = rowPassword(world, name);
  let via = random.pick(INTERFACES);
  if (model.blocked.delete(name)) {
    await changeDevice(world, via, 'unblock', name);
    return `unblock ${name} (${via})`;
  }
  if (user === undefined) {
    // A removal through the API leaves the row, whose password must stay locked out.
    if (await restoreRow(world, name)) via = 'api';
    const leftovers = model.removals.has(name) ? random.pick(['delete', 'delete', 'keep']) : undefined;
    const flags = { delete: ' --fresh', keep: ' --keep' }[leftovers];
    model.setDevicePassword(name, await changeDevice(world, via, 'add', name, flags, { leftovers }));
    await connectUnderName(site, name, model.users.get(name)!.passwords.PLAIN!);
    model.noteAddition(name, leftovers === 'delete');
    return `add ${name}${flags ?? ''} (${via})`;
  }
  if (random.chance(0.45)) {
    await changeDevice(world, via, 'remove', name);
    model.noteRemoval(name);
    return `remove ${name} (${via})`;
  }
  if (user.next !== undefined) {
    expect(await logsIn(site, 'mqtt', 'PLAIN', name, user.next)).toBe(true);
    model.setDevicePassword(name, user.next);
    return `${name} uses its new password`;
  }
  // The file's row stays the newest password, which `--restore` admits.
  via = row === user.passwords.PLAIN ? 'cli' : 'api';
  if (random.chance(0.5)) {
    user.next = await changeDevice(world, via, 'passwd', name);
    return `passwd ${name} (${via})`;
  }
  const fields = { replace: true, oldPasswordUntilMs: 0 };
  model.setDevicePassword(
    name,
    await changeDevice(world, via, 'passwd', name, ' --replace --old-until now', fields),
  );
  return `passwd ${name} --replace (${via})`;
};

/** A restore leaves no row to admit, so this must change nothing, whatever the file's rows are. */
async function restoreRow(world: World, name: string): Promise<string | undefined> {
  const row = rowPassword(world, name);
  if (row === undefined) return undefined;
  const user = world.model.users.get(name);
  const isCurrent = row === (user?.next ?? user?.passwords.PLAIN);
  const { exitCode, err } = await world.site.cli(`devices add ${name} --restore --out devices.json`);
  expect(exitCode === 0, err).toBe(isCurrent);
  return `add ${name} --restore`;
}

export async function publish({ site, model }: World, area: string, retain: boolean): Promise<string> {
  const value = model.nextValue++;
  await site.api('POST mqtt/publish', { topic: `${area}/value`, payload: `${value}`, qos: 1, retain });
  model.values.get(area)!.push(value);
  if (retain) model.retained.set(area, value);
  return `publish ${value} to ${area}${retain ? ', retained' : ''}`;
}

const restart: Step = async ({ site }) => {
  await site.restart();
  return 'restart';
};

export async function takePoint({ site, model, points }: World): Promise<string> {
  const [restoreHub, restoreModel] = [await site.takePoint(), model.takePoint()];
  points.push((hasOldLogins) => {
    restoreModel(hasOldLogins);
    return restoreHub(hasOldLogins);
  });
  return `take point ${points.length - 1}`;
}

const restore: Step = async ({ site, model, random, points }) => {
  const [index, hasOldLogins] = [random.below(points.length), random.chance(0.25)];
  await points[index](hasOldLogins);
  for (const name of DEVICES)
    if (model.users.has(name)) await connectUnderName(site, name, model.users.get(name)!.passwords.PLAIN!);
  return `restore point ${index}${hasOldLogins ? ' --old-logins' : ''}`;
};

const WEIGHTS: [Step, number][] = [
  [changePerson, 4],
  [changeScram, 3],
  [changeDeclaredUser, 1],
  [addRule, 5],
  [deleteRule, 3],
  [advanceDevice, 10],
  [(world) => restoreRow(world, world.random.pick(DEVICES)), 2],
  [(world) => publish(world, world.random.pick(AREAS), world.random.chance(0.5)), 3],
  [restart, 2],
  [takePoint, 3],
  [restore, 3],
];
const STEPS = WEIGHTS.flatMap(([step, weight]) => Array<Step>(weight).fill(step));

export async function takeStep(world: World): Promise<string> {
  for (;;) {
    const description = await world.random.pick(STEPS)(world);
    if (description !== undefined) return description;
  }
}
