// The devices that a command is for, and who may send it or see its receipts.
import { reservedNames } from '../../../protocols/mapping/device-templates.ts';
import { ALL } from '../../../protocols/mapping/device-topics.ts';
import type { Access, Hub, Principal } from '../../../protocols/port/index.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { nearest } from '../../config/nearest.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import { readDevice } from '../mqtt/devices.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';
import { commandTopic, isGroup, storageOf } from './addresses.ts';
import type { StoredCommand } from './stored-command.ts';

/** Work on this many names takes less than a millisecond. */
const NAMES_PER_STEP = 128;
const CLIENTS_SUGGESTED_MAX = 1000;
const GROUP_TOPICS_CACHED = 4;

export type Address = Pick<StoredCommand, 'mqttTopic' | 'topic'>;

export function maySend({ access }: Hub, principal: Principal, { mqttTopic, topic }: Address): boolean {
  return access.allowsMqtt(principal, 'write', mqttTopic, topic);
}

export function readsReceipts({ access, settings: { receiptsTopic } }: Hub, principal: Principal): boolean {
  return receiptsTopic !== undefined && access.allows(principal, 'read', 'topic', receiptsTopic);
}

/** Any command but the caller's own needs the right to read the receipts topic, which has the same facts. */
export function mayFollow(hub: Hub, principal: Principal, command: StoredCommand): boolean {
  const { access } = hub;
  const mayRead = readsReceipts(hub, principal);
  if (maySend(hub, principal, command))
    return mayRead || !access.enforced || command.sender === principal.name;
  return mayRead && access.allowsMqtt(principal, 'read', command.mqttTopic, command.topic);
}

/** A group's members are the added devices that may read its topic now. */
export async function recipientsOf(
  { users, access }: Hub,
  owner: string,
  to: string,
  { mqttTopic, topic }: Address,
  addedByMs = Number.POSITIVE_INFINITY,
): Promise<string[]> {
  if (!isGroup(to)) return [to];
  const readers = readersOf(access, mqttTopic);
  const members: string[] = [];
  let count = 0;
  for (const [name, addedAtMs] of users.devices.added) {
    if (++count % NAMES_PER_STEP === 0) await yieldIfDue('queries', owner);
    const device = { name, clientId: name, listener: '', remoteAddress: '' };
    const mayRead = readers.getOrInsertComputed(name, () =>
      access.allowsMqtt(device, 'read', mqttTopic, topic),
    );
    if (mayRead && addedAtMs <= addedByMs) members.push(name);
  }
  return members;
}

/** The devices that were removed after a group's command arrived, unless they are known to have been added after it. */
export function removedSince({ users }: Hub, to: string, arrivalMs: number): string[] {
  if (!isGroup(to)) return [];
  const { added, removed, formerlyAdded } = users.devices;
  const names: string[] = [];
  for (const [name, removedAtMs] of removed)
    if (removedAtMs >= arrivalMs && (formerlyAdded.get(name) ?? 0) <= arrivalMs) names.push(name);
  // These names are in use again, for example after `devices readmit`. A generation is the time of a deletion.
  for (const [name, addedAtMs] of added)
    if (addedAtMs > arrivalMs && users.generationOf(name) >= arrivalMs) names.push(name);
  return names;
}

/** Whether a command was for a removed device, as far as today's rules tell. False if the name is in use again. */
export function wasRecipient(
  { users, access }: Hub,
  name: string,
  to: string,
  { mqttTopic, topic }: Address,
): boolean {
  if (!isGroup(to)) return true;
  const device = { name, clientId: name, listener: '', remoteAddress: '' };
  return (
    users.devices.formerlyAdded.has(name) &&
    (to === ALL || access.allowsMqtt(device, 'read', mqttTopic, topic))
  );
}

/** Whether each device may read a topic, for the last few topics. A caller who follows a group asks every second. */
const knownReaders = new WeakMap<Access, Map<string, Map<string, boolean>>>();

function readersOf(access: Access, mqttTopic: string): Map<string, boolean> {
  const key = `${access.version} ${mqttTopic}`;
  const topics = knownReaders.get(access) ?? new Map<string, Map<string, boolean>>();
  const readers = topics.get(key) ?? new Map<string, boolean>();
  topics.delete(key);
  knownReaders.set(access, topics.set(key, readers));
  if (topics.size > GROUP_TOPICS_CACHED) topics.delete(topics.keys().next().value!);
  return readers;
}

/** Also accepts a client that was not added, if it has connected. A refused client ID is often a mistyped one. */
export async function isDevice(target: AdminTarget, name: string): Promise<boolean> {
  const { added, removed } = target.hub.users.devices;
  // The topic of such a name can be that of a broadcast.
  if (reservedNames(target.hub.settings).has(name)) return false;
  if (added.has(name) || removed.has(name)) return added.has(name);
  const device = await readDevice(requireMessaging(target), name);
  return device !== undefined && (device.connected || device.persistent || device.counters.connects > 0);
}

/** The error for a target without recipients. It suggests only a name to which the caller may send. */
export async function unknownTarget(
  target: AdminTarget,
  principal: Principal,
  owner: string,
  to: string,
  subtopic: string | undefined,
): Promise<AdminError> {
  const { hub } = target;
  if (hub.users.devices.removed.has(to))
    return new AdminError('not_found', `device "${to}" was removed`, { field: 'to' });
  const names = (isGroup(to) ? groupNames(hub) : await deviceNames(target)).filter((name) => name !== to);
  const isAllowed = (name: string): boolean => {
    const mqttTopic = commandTopic(hub, name, subtopic);
    if (mqttTopic === undefined) return false;
    return maySend(hub, principal, { mqttTopic, topic: storageOf(target, mqttTopic, principal).topic });
  };
  const finalists: string[] = [];
  for (let start = 0; start < names.length; start += NAMES_PER_STEP) {
    await yieldIfDue('queries', owner);
    const best = nearest(to, names.slice(start, start + NAMES_PER_STEP));
    if (best !== undefined && isAllowed(best)) finalists.push(best);
  }
  const suggestion = nearest(to, finalists);
  const problem = isGroup(to)
    ? `no device of polylog devices add may read ${commandTopic(hub, to, subtopic)}`
    : `no device is named "${to}"`;
  return new AdminError('not_found', problem, {
    field: 'to',
    hint: suggestion && `did you mean "${suggestion}"?`,
  });
}

async function deviceNames(target: AdminTarget): Promise<string[]> {
  const { added } = target.hub.users.devices;
  if (added.size > 0) return [...added.keys()];
  const { items } = await requireMessaging(target).devices.list({
    limit: CLIENTS_SUGGESTED_MAX,
    sort: 'name',
  });
  return items
    .filter(({ clientId, connected, persistent }) => (connected || persistent) && !/[/+#]/.test(clientId))
    .map(({ clientId }) => clientId);
}

export function groupNames({ rules }: Hub): string[] {
  const levels = rules.list().flatMap(({ kind, name }) => (kind === 'mqtt' ? name.split('/') : []));
  return [...new Set([ALL, ...levels.filter(isGroup)])];
}
