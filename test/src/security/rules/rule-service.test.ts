// Rules from the configuration file and the MetaStore.
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Mappings } from '../../../../protocols/mapping/mappings.ts';
import { ruleView } from '../../../../src/config/definitions/access-rule.ts';
import { readConfig } from '../../../../src/config/load.ts';
import { SYSTEM_CLOCK } from '../../../../src/hub/clock.ts';
import { Audit } from '../../../../src/security/audit.ts';
import { openRules } from '../../../../src/security/rules/rule-service.ts';
import { RuleStore } from '../../../../src/security/rules/rule-store.ts';
import { RULES_PREFIX } from '../../../../src/security/service.ts';
import { type MetaStore, openMetaStore } from '../../../../storage/index.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { allow, ann, deny } from './rule-fixture.ts';

function read(rule: string, rest = 'auth = ["plain"]') {
  const listener = '[[listener]]\nname = "lan"\nprotocol = "kafka"\nbind = "127.0.0.1:0"';
  const text = `[[access]]\nuser = "*"\n${rule.replaceAll('; ', '\n')}\n${listener}\n${rest}`;
  return readConfig(text, { file: 'test.toml', environment: {}, settings: [], workingDirectory: '/' });
}

const READ_ALL = 'allow = ["read"]; topic = "*"';

describe('[[access]]', () => {
  it.each([
    [READ_ALL, allow('read', 'topic', '*')],
    ['deny = ["all"]; transactional_id = "a*"', deny('all', 'transactional-id', 'a', { prefixed: true })],
    ['allow = ["read"]; mqtt = "a*"; from = "::1"', allow('read', 'mqtt', 'a*', { from: '::1' })],
    ['allow = ["alter"]; cluster = true', allow('alter', 'cluster', 'kafka-cluster')],
  ])('resolves %s', (text, rule) => {
    expect(read(text).config?.broker.access).toEqual([rule]);
  });

  it.each([
    ['topic = "a"', 'allow and deny'],
    [`${READ_ALL}; deny = ["read"]`, 'allow and deny'],
    [`${READ_ALL}; group = "a"`, 'exactly one of mqtt'],
    [`${READ_ALL}; from = "10.0.0.0/33"`, 'CIDR'],
    ['deny = ["read"]; cluster = false', 'exactly one of mqtt'],
    ['deny = []; topic = "a"', 'empty'],
    ['deny = ["alter"]; mqtt = "a"', '"alter"'],
    ['deny = ["read"]; mqtt = "a#"', 'topic filter'],
    ['deny = ["read"]; mqtt = "a/{clientId}"', 'unknown placeholder'],
    ['deny = ["read"]; topic = "plant/#"', 'no topic name'],
  ])('rejects %s', (text, message) => {
    expect(read(text).issues).toMatchObject([{ message: expect.stringContaining(message) }]);
  });

  it('is an error without auth', () => {
    expect(read(READ_ALL, '').issues).toMatchObject([
      { message: expect.stringContaining('not be enforced') },
    ]);
  });
});

describe('run-time rules', () => {
  const log = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  let directory: ReturnType<typeof temporaryDirectory>;
  let metaStore: MetaStore;

  const open = (mappings = new Mappings()) =>
    openRules(
      { mappings, metaStore, log, clock: SYSTEM_CLOCK, audit: new Audit(log) },
      read(READ_ALL).config!.broker,
      {
        devices: { added: new Map(), removed: new Map(), onChange: () => () => {} },
        roleOf: () => undefined,
        onRoleChange: () => {},
      },
      { ownerOf: () => undefined, onChange: () => {} },
      { start: () => {} },
    );

  beforeEach(async () => {
    log.info.mockClear();
    directory = temporaryDirectory();
    metaStore = await openMetaStore(directory.path);
  });

  afterEach(async () => {
    await metaStore.close();
    directory.remove();
  });

  it('take effect at once, are stored once and are audited', async () => {
    const { access, rules } = await open();
    const seen = [access.allows(ann, 'read', 'topic', 'plant')];
    access.onChange(() => seen.push(access.allows(ann, 'read', 'topic', 'plant')));
    const rule = deny('read', 'mqtt', 'plant/2');
    await Promise.all([rules.add(ann, [rule, rule]), rules.add(ann, [rule])]);
    expect((await open()).rules.list()).toMatchObject([{ source: 'file' }, { ...rule, source: 'runtime' }]);
    await rules.remove(ann, [rules.list()[1]!.id]);
    expect(seen).toEqual([true, false, true]);
    expect(log.info.mock.calls.map(([, { action }]) => action)).toEqual(['rule-added', 'rule-removed']);
  });

  it('report the clients that a change affects, without listing all rules', async () => {
    const { access, rules, prepare } = await open();
    const affected: unknown[] = [];
    access.onClientIdChange((clients) => affected.push(clients));
    const list = vi.spyOn(RuleStore.prototype, 'list');
    onTestFinished(() => list.mockRestore());
    const rule = allow('write', 'client-id', 'truck', { user: 'ann' });
    await rules.add(ann, [allow('read', 'group', 'a')]);
    await rules.add(ann, [rule]);
    await rules.remove(ann, [ruleView(rule, 'runtime').id]);
    for (const access of [[rule], [rule], []])
      (await prepare({ ...read(READ_ALL).config!.broker, access }))();
    const none = { users: [], idPrefixes: [] };
    const added = { users: ['ann'], idPrefixes: ['truck'] };
    const removed = { users: ['ann'], idPrefixes: [] };
    expect(affected).toEqual([none, added, removed, added, none, removed]);
    expect(list).not.toHaveBeenCalled();
  });

  it('grant nothing extra during a change that takes several transactions', async () => {
    const { access, rules } = await open();
    const seen = new Set<boolean>();
    access.onChange(() => seen.add(access.allows(ann, 'read', 'group', '0')));
    const allows = Array.from({ length: 130 }, (_, index) => allow('read', 'group', `${index}`));
    await rules.add(ann, [...allows, deny('read', 'group', '0')]);
    const [, denyId, ...allowIds] = rules.list().map(({ id }) => id);
    expect(allowIds).toHaveLength(130);
    await rules.remove(ann, [denyId!, ...allowIds.reverse()]);
    expect([...seen]).toEqual([false]);
  });

  it.each([
    deny('read', 'topic', 'plant/#'),
    deny('read', 'topic', 'plant*'),
    deny('read', 'topic', 'plant', { user: 'User:ann' }),
  ])('reject a rule for $user on $name, which would never match', async (rule) => {
    expect(await (await open()).rules.add(ann, [rule])).toMatchObject({ error: 'invalid' });
  });

  it('reject invalid changes entirely', async () => {
    const { rules } = await open();
    expect(await rules.add(ann, [allow('read', 'mqtt', '#'), deny('read', 'mqtt', '#/a')])).toMatchObject({
      error: 'invalid',
    });
    expect(await rules.remove(ann, [rules.list()[0]!.id])).toMatchObject({ error: 'declared' });
    expect(await rules.remove(ann, ['unknown'])).toMatchObject({ error: 'not-found' });
    expect(rules.list()).toHaveLength(1);
  });

  it('follow reloaded mappings', async () => {
    const mappings = new Mappings();
    const { access, rules } = await open(mappings);
    await rules.add(ann, [deny('read', 'mqtt', 'plant/2')]);
    const mapped = read(READ_ALL, 'auth = ["plain"]\n[[mapping]]\nmatch = "plant/#"\ntopic = "sites"');
    expect(access.allows(ann, 'read', 'topic', 'sites')).toBe(true);
    mappings.configure({ rules: mapped.config!.broker.mqtt.mappings });
    expect(access.allows(ann, 'read', 'topic', 'sites')).toBe(false);
  });

  it('refuse the start if one is malformed', async () => {
    await metaStore.transact({ put: [{ key: `${RULES_PREFIX}1`, value: { effect: 'deny' } }] });
    await expect(open()).rejects.toMatchObject({ code: 'format' });
  });
});
