// Admin API view of devices. A list is selected from memory, and only its page is read from the log or other nodes.

import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { isBridgeSession } from '../../mapping/bridge-names.ts';
import type {
  DeviceDetail,
  DeviceOrder,
  DevicePage,
  DeviceQuery,
  DeviceWarning,
  MqttDeviceAdmin,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { DeviceRoom } from '../fleet/added/device-room.ts';
import { lastMessageMs, recentMessages } from '../sessions/live/message-counts.ts';
import { isUnused } from '../sessions/state-records/session-records.ts';
import { commandLifetimes } from './command-lifetimes.ts';
import { cancelForDevice } from './device-cancel.ts';
import { listDeliveries, nodeDeliveries } from './device-deliveries.ts';
import { countLeftovers, deleteLeftovers, retainedTopics } from './device-leftovers.ts';
import {
  type KnownDevice,
  lastConnectionOf,
  messagesOf,
  readDeviceDetail,
  readDeviceView,
  warningsOf,
} from './device-views.ts';
import { eraseRetained } from './erase-retained.ts';
import { liveDevices, liveMessages } from './live-devices.ts';
import { MissedCommands } from './missed-commands.ts';
import { byCodeUnits, SmallestNames } from './name-page.ts';
import { OvertakenSessions } from './overtaken-sessions.ts';
import { isPast } from './passed-commands.ts';
import { QueueRanking, type Ranked } from './queue-ranking.ts';
import type { QueueSizes, Refresh } from './queue-sizes.ts';

const DEVICES_PER_CHECK = 256;
const READ_CONCURRENCY = 16;

/** See fleet/added/added-devices.ts. */
export interface DeviceChanges {
  readonly problem: string | undefined;
  readonly settle: MqttDeviceAdmin['settle'];
}

export function createDeviceAdmin(
  context: Context,
  sizes: QueueSizes,
  added: DeviceChanges,
): MqttDeviceAdmin {
  const { hub, options, sessions, devices, directory, silence } = context;
  const { records } = devices.history;
  const ranking = new QueueRanking(context, sizes);
  const missed = new MissedCommands(context);
  const room = new DeviceRoom(context);
  const overtaken = new OvertakenSessions(context);

  /** The sessions of this hub's own bridges are not devices. */
  function find(clientId: string): KnownDevice | undefined {
    const [record, entry] = [records.get(clientId), sessions.entryOf(clientId)];
    const addedAtMs = hub.users.devices.added.get(clientId);
    const store = addedAtMs === undefined ? undefined : sessions.storeOf(clientId);
    if ((record ?? entry ?? store) === undefined || isBridgeSession(options.bridges, clientId))
      return undefined;
    const awaitsSession =
      store !== undefined && (entry ?? record?.connections[0]) === undefined && !store.applied.has(clientId);
    const removedAtMs = hub.users.devices.removed.get(clientId);
    return {
      clientId,
      record,
      entry,
      addedAtMs,
      removedAtMs,
      neverConnected: awaitsSession || isUnused(entry),
      silentSinceMs: silence.silenceOf(clientId)?.sinceMs,
    };
  }

  /** A copy of the IDs, because a record that changes during the scan moves to the end of the history. */
  function allClientIds(): string[] {
    const clientIds = [...records.keys()];
    for (const clientId of sessions.clientIds()) if (!records.has(clientId)) clientIds.push(clientId);
    for (const name of hub.users.devices.added.keys())
      if (!records.has(name) && sessions.entryOf(name) === undefined) clientIds.push(name);
    return clientIds;
  }

  async function select(query: DeviceQuery) {
    const nowMs = hub.clock.now();
    const matches = deviceMatcher(query, (clientId) => hub.users.deviceLogins?.customers.of(clientId));
    // Without added devices, a WebSocket client is as likely to be one.
    const tabListeners = hub.users.devices.added.size > 0 ? query.webSocketListeners : undefined;
    const totals = {
      connected: 0,
      offline: 0,
      'never-connected': 0,
      flapping: 0,
      'duplicate-id': 0,
      refused: 0,
      denied: 0,
      silent: 0,
    };
    const selected: KnownDevice[] = [];
    let transient = 0;
    for (const [index, clientId] of allClientIds().entries()) {
      if (index % DEVICES_PER_CHECK === 0) await yieldIfDue('queries');
      const device = find(clientId);
      if (device === undefined) continue;
      const warnings = withDenial(warningsOf(device, nowMs), clientId, query);
      for (const warning of warnings) totals[warning]++;
      // A removed device may keep trying to connect. It is then listed only among the refused ones.
      const isRemoved = device.removedAtMs !== undefined && !device.record?.isConnected;
      const state = isBrowserTab(device, tabListeners) ? 'transient' : stateOf(device, warnings);
      if (isRemoved) {
        if (query.state !== 'refused') continue;
      } else if (state === 'transient') transient++;
      else totals[state]++;
      if (matches(device, state, warnings)) selected.push(device);
    }
    return { selected, totals, transient };
  }

  /** Returns devices with their values, including those with the highest. */
  async function rank(selected: readonly KnownDevice[], { sort, limit }: DeviceQuery, refresh: Refresh) {
    if (sort === 'name') return { ranked: [], isPartial: false };
    if (sort === 'last-message' || sort === 'messages')
      return { ranked: await rankByMessages(selected, sort), isPartial: false };
    const live = sort === 'reconnects' ? [] : await directory.live({ top: sort });
    const liveValues = new Map(live.map((device) => [device.clientId, device[sort as 'queued' | 'dropped']]));
    const nowMs = hub.clock.now();
    const ranked: Ranked[] = [];
    for (const { clientId, record } of selected) {
      const past =
        sort === 'reconnects' ? record?.reconnects(nowMs) : sort === 'dropped' ? record?.dropped : 0;
      const value = (past ?? 0) + (liveValues.get(clientId) ?? 0);
      if (value > 0) ranked.push({ clientId, value });
    }
    if (sort !== 'queued') return { ranked, isPartial: false };
    const offline = selected.flatMap(({ clientId, record, entry }) =>
      entry === undefined || record?.isConnected ? [] : [[clientId, entry] as const],
    );
    const stored = await ranking.top(offline, limit, refresh);
    return {
      ranked: ranked.concat(stored.ranked.filter(({ value }) => value > 0)),
      isPartial: stored.isPartial,
    };
  }

  /** Without a message, an added device counts as quiet since its connection, and any other client comes last. */
  async function rankByMessages(selected: readonly KnownDevice[], sort: DeviceOrder): Promise<Ranked[]> {
    const connected = selected.flatMap(({ clientId, record }) => (record?.isConnected ? clientId : []));
    const live = new Map(await directory.messages(connected));
    const nowMs = hub.clock.now();
    return selected.flatMap((device) => {
      const { clientId, addedAtMs, record } = device;
      const messages = messagesOf(device, live.get(clientId));
      if (sort === 'messages') return { clientId, value: recentMessages(messages, nowMs) };
      const sinceMs = lastMessageMs(messages) ?? (addedAtMs && record?.lastConnection?.connectedAtMs);
      return sinceMs === undefined ? [] : { clientId, value: -sinceMs };
    });
  }

  async function list(query: DeviceQuery): Promise<DevicePage> {
    const refresh = sizes.createListRefresh();
    devices.history.expire();
    const { selected, totals, transient } = await select(query);
    const { ranked, isPartial } = await rank(selected, query, refresh);
    ranked.sort((left, right) => right.value - left.value || byCodeUnits(left.clientId, right.clientId));
    const firstNames = new SmallestNames(query.limit);
    for (const { clientId } of selected) firstNames.add(clientId);
    const top = ranked.slice(0, query.limit).map(({ clientId }) => clientId);
    const pageIds = [...new Set([...top, ...firstNames.sorted()])].slice(0, query.limit);
    const live = await directory.live({ clientIds: pageIds.filter((id) => records.get(id)?.isConnected) });
    const liveById = new Map(live.map((device) => [device.clientId, device]));
    const views = await mapConcurrently(
      pageIds.flatMap((clientId) => find(clientId) ?? []),
      READ_CONCURRENCY,
      (device) => readDeviceView(context, sizes, device, liveById.get(device.clientId), refresh),
    );
    const items = views.map((view) => ({
      ...view,
      warnings: withDenial(view.warnings, view.clientId, query),
    }));
    return {
      items,
      hasMore: query.sort === 'name' && selected.length > query.limit,
      isPartial,
      totals,
      transient,
    };
  }

  async function readCoordinated(clientId: string): Promise<DeviceDetail | undefined> {
    devices.history.expireDevice(clientId);
    const isConnected = records.get(clientId)?.isConnected;
    const [live] = isConnected ? await directory.live({ clientIds: [clientId], withDetail: true }) : [];
    const device = find(clientId);
    return device && readDeviceDetail(context, sizes, device, live);
  }

  directory.serve({
    live: (query) => liveDevices(context, sizes, query),
    messages: (clientIds) => liveMessages(context, clientIds),
    read: readCoordinated,
    denials: (clientId) => [...hub.rules.denials(clientId)],
    deliveries: (clientId) => nodeDeliveries(context, clientId),
  });
  return {
    list,
    read: (clientId) => directory.read(clientId),
    async isPast(clientId, command) {
      const stored = await sessions.peek(clientId);
      return stored !== undefined && isPast(stored, command);
    },
    cancel: async (clientId) =>
      isBridgeSession(options.bridges, clientId)
        ? { refused: 'no-session' }
        : cancelForDevice(context, clientId),
    denials: async (clientId) => (hub.access.enforced ? directory.denials(clientId) : []),
    reserve: (names) => room.reserve(names),
    settle: (names, onLimit) => added.settle(names, onLimit),
    countLeftovers: (name, removedAtMs) => countLeftovers(context, name, removedAtMs),
    async retainedTopics(filters) {
      const isLoaded = await context.retained.confirmLoaded();
      return isLoaded ? retainedTopics(context, filters) : undefined;
    },
    deleteLeftovers: (name, removedAtMs) => deleteLeftovers(context, name, removedAtMs),
    eraseRetained: (filters, includes) => eraseRetained(context, filters, includes),
    changeProblem: () => added.problem,
    wrongAddresses: () => context.addresses.list(),
    overtaken: () => overtaken.clientIds(),
    oversizedCommands: () => context.oversized.list().map(([name, bytes]) => ({ name, bytes })),
    missedCommands: async () => ({ names: await missed.names(), keepsCommands: options.keepCommands }),
    expiredByDefault: () => context.expiredByDefault.recent(),
    lifetimes: commandLifetimes(context),
    silent: () => silence.silent(),
    silenceSuspension: () => silence.suspension,
    eventProblem: () => devices.eventProblem ?? silence.eventProblem,
    receiptProblem: () => context.outcomes.receiptProblem,
    deliveries: (clientId, caller) => listDeliveries(context, clientId, caller),
  };
}

function withDenial(
  warnings: readonly DeviceWarning[],
  clientId: string,
  { denied }: DeviceQuery,
): readonly DeviceWarning[] {
  return denied?.has(clientId) ? [...warnings, 'denied'] : warnings;
}

type DeviceState = 'connected' | 'offline' | 'never-connected' | 'transient';

function stateOf(device: KnownDevice, warnings: readonly DeviceWarning[]): DeviceState {
  if (device.record?.isConnected) return 'connected';
  if (device.neverConnected) return 'never-connected';
  return warnings.length === 0 && isTransient(device) ? 'transient' : 'offline';
}

function isBrowserTab(device: KnownDevice, listeners: ReadonlySet<string> | undefined): boolean {
  if (listeners === undefined || (device.addedAtMs ?? device.removedAtMs ?? device.entry) !== undefined)
    return false;
  return listeners.has(lastConnectionOf(device).listener ?? '');
}

/** A departed client such as a command-line subscriber. A crash loses the count of publishes, so its clients may be devices. */
function isTransient({ record, entry, addedAtMs }: KnownDevice): boolean {
  if (addedAtMs !== undefined || entry !== undefined || record?.published !== 0) return false;
  const reason = record.connections[0]?.disconnectReason ?? 'unknown';
  return reason !== 'hub-restarted' && reason !== 'node-lost' && reason !== 'unknown';
}

function deviceMatcher(
  { after, search, user, address, state }: DeviceQuery,
  customerOf: (clientId: string) => string | undefined,
) {
  const substring = search?.toLowerCase();
  const hasState = (
    device: KnownDevice,
    current: DeviceState,
    warnings: readonly DeviceWarning[],
  ): boolean => {
    if (state === undefined) return Boolean(search) || current !== 'transient';
    // A user's connections include its browser tabs.
    if (state === 'connected' && user !== undefined) return device.record?.isConnected === true;
    if (state === 'connected' || state === 'offline' || state === 'never-connected' || state === 'transient')
      return state === current;
    return state === 'warning' ? warnings.length > 0 : warnings.includes(state);
  };
  return (device: KnownDevice, current: DeviceState, warnings: readonly DeviceWarning[]): boolean => {
    if ((after !== undefined && device.clientId <= after) || !hasState(device, current, warnings))
      return false;
    if ((substring ?? user ?? address) === undefined) return true;
    const last = lastConnectionOf(device);
    return (
      (user === undefined || last.user === user) &&
      (address === undefined || last.address?.startsWith(address) === true) &&
      [device.clientId, last.user, last.address, customerOf(device.clientId)].some((text) =>
        text?.toLowerCase().includes(substring ?? ''),
      )
    );
  };
}
