import { expect, it, vi } from 'vitest';
import { affectedTopics, extendHistory } from '../../../protocols/mapping/history.ts';
import { RedirectBackfill } from '../../../protocols/mapping/redirect-backfill.ts';
import type { MappingRule } from '../../../protocols/mapping/rule.ts';
import type { Scope } from '../../../protocols/mapping/scopes.ts';
import { FakeHub } from '../../helpers/fake-mqtt-hub.ts';
import { eventually } from '../../helpers/wait.ts';
import { mappingRule } from './rule-fixture.ts';

function open(topics: string[], rules: MappingRule[] = []) {
  const hub = new FakeHub();
  new RedirectBackfill(hub).close();
  hub.mapping.mappings.configure({ rules });
  for (const name of topics) hub.topics.getOrCreate(name);
  return { hub, scopes: hub.mapping.scopes };
}

const topicsOf = (scope: Scope) => scope.partitions.map(({ topic }) => topic).sort();

/** Indexes a record as a writer does, and returns its MQTT topic. */
function index(hub: FakeHub, name: string, key?: string, header?: string): string {
  const topic = hub.topics.getOrCreate(name);
  const headers =
    header === undefined ? [] : [{ name: Buffer.from('mqtt.topic'), value: Buffer.from(header) }];
  const record = { key: key === undefined ? null : Buffer.from(key), headers };
  void hub.mapping.indexRecord(topic, topic.partitions[0]!, record);
  return hub.mapping.topicOfUnstored(name, record);
}

function replaceRules(hub: FakeHub, rules: MappingRule[]): void {
  const before = hub.mapping.mappings.settings;
  const affected = affectedTopics(hub.topics.list(), before.rules, rules);
  hub.mapping.mappings.configure({
    rules,
    history: extendHistory(hub, before.history, before.rules, affected),
  });
}

const COMMANDS = mappingRule({ match: 'plant/{id}/cmd', topic: 'commands', key: '{id}' });

it('gives a fleet one scope, without the topics that its filters cannot reach', () => {
  const { scopes } = open(['plant', 'commands', 'orders', 'config'], [COMMANDS]);
  const scope = scopes.of(['plant/d1/cmd', 'config/d1']);
  expect(scopes.of(['$share/g/config/d2/#', 'plant/d2/cmd'])).toBe(scope);
  expect(scopes.with(scopes.of(['config/d3']), ['plant/d3/cmd'])).toBe(scope);
  expect(topicsOf(scope)).toEqual(['commands', 'config']);
  expect(topicsOf(scopes.of(['plant/d1/state']))).toEqual(['plant']);
  expect(topicsOf(scopes.of(['plant/d1/#']))).toEqual(['commands', 'plant']);
  expect(topicsOf(scopes.of(['$SYS/#']))).toEqual([]);
  expect(scopes.of(['+/d1']).isEverything).toBe(true);
});

it('widens at once for a new topic, a redirect and a changed rule, and keeps the earlier topic', async () => {
  const { hub, scopes } = open(['orders', 'commands', 'other']);
  const scope = scopes.of(['plant/d1/cmd']);
  expect(topicsOf(scope)).toEqual([]);
  await hub.produce('plant', { key: 'plant/d1/cmd' });
  expect(topicsOf(scope)).toEqual(['plant']);
  index(hub, 'orders', undefined, 'plant/d1/cmd');
  expect(topicsOf(scope)).toEqual(['orders', 'plant']);
  replaceRules(hub, [COMMANDS]);
  expect(topicsOf(scope)).toEqual(['commands', 'orders', 'plant']);
  expect(topicsOf(scopes.of(['plant/d1/cmd']))).toEqual(['commands', 'orders', 'plant']);
});

it('keeps a topic whose earlier rule the history has forgotten', async () => {
  const { hub, scopes } = open([], [COMMANDS]);
  await hub.produce('commands', { headers: [['mqtt.topic', 'plant/d1/cmd']] });
  await hub.produce('busy', {});
  for (let change = 0; change < 40; change++)
    replaceRules(hub, [mappingRule({ match: `busy/${change}`, topic: 'busy' })]);
  expect(scopes.of(['plant/d1/cmd']).isEverything).toBe(true);
  hub.mapping.mappings.configure({ history: [] });
  expect(topicsOf(scopes.of(['plant/d1/cmd']))).toContain('commands');
});

it('is everything while the redirects of other nodes are unknown', () => {
  const { scopes } = open(['plant', 'orders']);
  const scope = scopes.of(['plant/#']);
  const { version } = scopes;
  scopes.hasCurrentRedirects = () => false;
  expect(scopes.version).toBeGreaterThan(version);
  expect(topicsOf(scope)).toEqual(['orders', 'plant']);
  scopes.hasCurrentRedirects = () => true;
  expect(topicsOf(scope)).toEqual(['plant']);
});

it('includes topics of an older release until they have been searched for redirects', async () => {
  const hub = new FakeHub();
  await hub.produce('orders', { headers: [['mqtt.topic', 'plant/d1']] });
  await hub.produce('other', {});
  const backfill = new RedirectBackfill(hub);
  hub.mapping.scopes.onUnindexed = () => backfill.start();
  const scope = hub.mapping.scopes.of(['plant/#']);
  expect(topicsOf(scope)).toEqual(['orders', 'other']);
  await eventually(() => expect(topicsOf(scope)).toEqual(['orders']));
  backfill.close();
});

it('does not list the topics for a device that has its own', () => {
  const { hub, scopes } = open(['d1', 'd2']);
  const list = vi.spyOn(hub.topics, 'list');
  expect(topicsOf(scopes.of(['d1/cmd']))).toEqual(['d1']);
  expect(list).not.toHaveBeenCalled();
});

const RULE_SETS: Parameters<typeof mappingRule>[0][][] = [
  [],
  [{ match: '#', preset: 'dotted' }],
  [{ match: '#', topic: 'b' }],
  [{ match: 'a/#', topic: 'x.{mqttTopic}.y' }],
  [{ match: 'a/#', preset: 'dotted', escape: 'minimal' }],
  [{ match: 'a/{id}/b', topic: 'c', key: '{id}' }],
  [{ match: '{id}/b', topic: 'c', key: '{id}' }],
  [
    { match: 'a/b/#', topic: 'b' },
    { match: 'a/{site}/#', topic: 'a.{site}' },
  ],
  [
    { match: 'a/#', topic: 'b' },
    { match: 'a/{id}/b', topic: 'c', key: '{id}', direction: 'out' },
  ],
];
const NAMES = [
  'a',
  'a/b',
  'a/c',
  'a/b/b',
  'a/c/b',
  'a/c/b/c',
  'b/b',
  '/a',
  '//a/b',
  '/',
  'a b/b',
  'a//b',
  '$a/b',
];

function filtersMatching([level, ...others]: string[]): string[] {
  const rests = others.length === 0 ? ['', '/#'] : filtersMatching(others).map((rest) => `/${rest}`);
  const literal = rests.map((rest) => level + rest);
  return level!.startsWith('$') ? literal : ['#', ...literal, ...rests.map((rest) => `+${rest}`)];
}

it.each(RULE_SETS.map((rules) => [rules]))('has the topic of every matching record under %j', (rules) => {
  const missed: string[] = [];
  const check = (hub: FakeHub, topic: string, mqttTopic: string) => {
    for (const filter of filtersMatching(mqttTopic.split('/')))
      if (!hub.mapping.scopes.of([filter]).has({ topic })) missed.push(`${filter}: ${mqttTopic} in ${topic}`);
  };
  for (const name of NAMES) {
    const { hub } = open([], rules.map(mappingRule));
    check(hub, hub.mapping.mappings.map(name).kafkaTopic, name);
    for (const topic of ['a', 'b', 'c', 'a.c', 'a_20b']) {
      check(hub, topic, index(hub, topic, name));
      check(hub, topic, index(hub, topic));
      check(hub, topic, index(hub, topic, undefined, name));
    }
  }
  expect(missed).toEqual([]);
});
