// Compares two configurations to find which changes a reload can apply and which need a restart.
import { isDeepStrictEqual } from 'node:util';
import type { Address } from './address.ts';
import { portsCollide } from './rules.ts';
import { configSchema, type ValidatedConfig, type ValidatedListener } from './schema.ts';
import { schemaTree, schemaValues, type TableNode } from './schema-tree.ts';

export interface ConfigChanges {
  /** Dotted keys, such as `mqtt.receive_maximum`, `listener.lan` or `mapping."x/#".qos`. */
  readonly applied: readonly string[];
  readonly needsRestart: readonly string[];
  readonly unchanged: readonly string[];
  /** The running configuration with the `applied` changes. */
  readonly merged: ValidatedConfig;
}

interface KeyLists {
  readonly applied: string[];
  readonly needsRestart: string[];
  readonly unchanged: string[];
}

type Section = { readonly [key: string]: unknown };

export function diffConfigs(running: ValidatedConfig, next: ValidatedConfig): ConfigChanges {
  const lists: KeyLists = { applied: [], needsRestart: [], unchanged: [] };
  const root = schemaTree(configSchema);
  if (root.kind !== 'table') throw new TypeError('the configuration schema must be a table');
  const merged: { [section: string]: unknown } = {};
  for (const [name, node] of root.keys) {
    // The schema tree does not carry the static type of each section.
    const [before, after] = [running, next].map((config) => (config as unknown as Section)[name]);
    if (name === 'listener') merged[name] = mergeListeners(running.listener, next.listener, lists);
    else if (name === 'topic') merged[name] = compareByName(name, running.topic, next.topic, lists);
    else if (name === 'bridge') merged[name] = compareByName(name, running.bridge, next.bridge, lists);
    else if (name === 'sink') merged[name] = compareByName(name, running.sink, next.sink, lists);
    else if (name === 'volume' && node.kind === 'tables')
      merged[name] = mergeVolumes(node.element, running.volume, next.volume, lists);
    else if (name === 'mapping') merged[name] = compareRules(running.mapping, next.mapping, lists);
    else if (name === 'cluster' && !(before && after)) merged[name] = defer(name, before, after, lists);
    else if (node.kind === 'table')
      merged[name] = mergeTable(name, node, before as Section, after as Section, lists);
    else merged[name] = compare(name, before, after, lists);
  }
  // Every value comes from one of the two validated configurations.
  return { ...lists, merged: merged as unknown as ValidatedConfig };
}

function compare(key: string, before: unknown, after: unknown, lists: KeyLists): unknown {
  lists[isDeepStrictEqual(before, after) ? 'unchanged' : 'applied'].push(key);
  return after;
}

/** Keeps the running value of a setting that cannot change without a restart. */
function defer<T>(key: string, before: T, after: T, lists: KeyLists): T {
  if (!isDeepStrictEqual(before, after)) lists.needsRestart.push(key);
  return before;
}

function compareByName<T extends { readonly name: string }>(
  section: string,
  before: readonly T[],
  after: readonly T[],
  lists: KeyLists,
): readonly T[] {
  const names = new Set([...before, ...after].map(({ name }) => name));
  const find = (elements: readonly T[], name: string) =>
    elements.find((candidate) => candidate.name === name);
  for (const name of names) compare(`${section}.${name}`, find(before, name), find(after, name), lists);
  return after;
}

/** A volume keeps its path and reserve until a restart. */
function mergeVolumes(
  table: TableNode,
  before: ValidatedConfig['volume'],
  after: ValidatedConfig['volume'],
  lists: KeyLists,
): readonly Section[] {
  for (const { name } of before)
    if (!after.some((volume) => volume.name === name)) lists.applied.push(`volume.${name}`);
  return after.map((volume) => {
    const running = before.find(({ name }) => name === volume.name);
    if (running !== undefined) return mergeTable(`volume.${volume.name}`, table, running, volume, lists);
    lists.applied.push(`volume.${volume.name}`);
    return volume;
  });
}

type Rule = ValidatedConfig['mapping'][number];

/** Identifies mapping rules by their `match`. A change of order is reported as the key `mapping`. */
function compareRules(before: readonly Rule[], after: readonly Rule[], lists: KeyLists): readonly Rule[] {
  const ruleKey = ({ match, preset }: Rule): string => `mapping.${JSON.stringify(match ?? preset ?? '')}`;
  const removedRules = [...before];
  const retainedRules: Rule[] = [];
  const changedKeys: string[] = [];
  for (const rule of after) {
    const name = ruleKey(rule);
    const index = removedRules.findIndex((candidate) => ruleKey(candidate) === name);
    const [previous] = index < 0 ? [] : removedRules.splice(index, 1);
    if (previous === undefined) changedKeys.push(name);
    else {
      retainedRules.push(previous);
      const [oldFields, newFields] = [previous as Section, rule as Section];
      const members = new Set([...Object.keys(oldFields), ...Object.keys(newFields)]);
      const changedFields = [...members].filter((key) => !isDeepStrictEqual(oldFields[key], newFields[key]));
      if (changedFields.length === 0) lists.unchanged.push(name);
      for (const key of changedFields) changedKeys.push(`${name}.${key}`);
    }
  }
  for (const key of removedRules.map(ruleKey)) changedKeys.push(key);
  const wasInOrder = retainedRules.every(
    (rule, index) => index === 0 || before.indexOf(retainedRules[index - 1]!) < before.indexOf(rule),
  );
  if (!wasInOrder) changedKeys.push('mapping');
  if (before.length + after.length === 0) lists.unchanged.push('mapping');
  for (const key of changedKeys) lists.applied.push(key);
  return after;
}

function mergeTable(
  key: string,
  table: TableNode,
  before: Section,
  after: Section,
  lists: KeyLists,
): Section {
  const merged: { [key: string]: unknown } = {};
  for (const [name, node] of table.keys) {
    const childKey = `${key}.${/^[A-Za-z0-9_-]+$/.test(name) ? name : JSON.stringify(name)}`;
    // An optional table that is added or removed is compared as one value.
    if (node.kind === 'table' && before[name] !== undefined && after[name] !== undefined) {
      merged[name] = mergeTable(childKey, node, before[name] as Section, after[name] as Section, lists);
      continue;
    }
    if (before[name] === undefined && after[name] === undefined) continue;
    const isSame = isDeepStrictEqual(before[name], after[name]);
    const needsRestart = !isSame && [...schemaValues(node)].some((value) => value.node.restart);
    lists[isSame ? 'unchanged' : needsRestart ? 'needsRestart' : 'applied'].push(childKey);
    const value = needsRestart ? before[name] : after[name];
    if (value !== undefined) merged[name] = value;
  }
  return merged;
}

/**
 * A listener whose address or protocol changed keeps all its old settings until a restart. A new listener needs a
 * restart if a running listener holds its port. Any change to the peer listener needs a restart.
 */
function mergeListeners(
  before: readonly ValidatedListener[],
  after: readonly ValidatedListener[],
  lists: KeyLists,
): readonly ValidatedListener[] {
  const merged: ValidatedListener[] = [];
  const deferredNames = new Set<string>();
  for (const listener of after) {
    const running = before.find(({ name }) => name === listener.name);
    if (running !== undefined) merged.push(mergeListener(running, listener, lists));
    else if (listener.protocol === 'peer' || before.some(({ bind }) => portsCollide(bind, listener.bind)))
      deferredNames.add(listener.name);
    else merged.push(listener);
  }
  const isPortReused = (bind: Address) =>
    after.some((candidate) => deferredNames.has(candidate.name) && portsCollide(bind, candidate.bind));
  for (const listener of before) {
    if (after.some(({ name }) => name === listener.name)) continue;
    const isKept = listener.protocol === 'peer' || isPortReused(listener.bind);
    if (isKept) merged.push(listener);
    lists[isKept ? 'needsRestart' : 'applied'].push(`listener.${listener.name}`);
  }
  for (const { name } of after) {
    if (deferredNames.has(name)) lists.needsRestart.push(`listener.${name}`);
    else if (!before.some((candidate) => candidate.name === name)) lists.applied.push(`listener.${name}`);
  }
  return merged;
}

function mergeListener(
  before: ValidatedListener,
  after: ValidatedListener,
  lists: KeyLists,
): ValidatedListener {
  const listenerLists: KeyLists = { applied: [], needsRestart: [], unchanged: [] };
  const root = schemaTree(configSchema);
  const node = root.kind === 'table' ? root.keys.get('listener') : undefined;
  if (node?.kind !== 'tables') throw new TypeError('the listener schema must be an array of tables');
  mergeTable(`listener.${after.name}`, node.element, before, after, listenerLists);
  const needsRestart = before.protocol === 'peer' || listenerLists.needsRestart.length > 0;
  for (const key of listenerLists.unchanged) lists.unchanged.push(key);
  for (const key of listenerLists.needsRestart) lists.needsRestart.push(key);
  for (const key of listenerLists.applied) lists[needsRestart ? 'needsRestart' : 'applied'].push(key);
  return needsRestart ? before : after;
}
