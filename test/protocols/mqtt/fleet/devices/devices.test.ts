// The bounds of the device history, and client events under failures.
import { expect, it } from 'vitest';
import { ClientEvents } from '../../../../../protocols/mqtt/fleet/devices/client-events.ts';
import { DeviceHistory } from '../../../../../protocols/mqtt/fleet/devices/device-history.ts';
import { toConnection } from '../../../../../protocols/mqtt/fleet/devices/device-record.ts';
import type { EventTopic } from '../../../../../protocols/mqtt/sessions/events/event-topic.ts';
import type { DeviceConnection, Hub } from '../../../../../protocols/port/index.ts';

const arrival = (connectedAtMs: number, user?: string) => ({
  user,
  address: '10.0.0.1',
  listener: 'mqtt',
  protocol: '5',
  nodeId: 1,
  connectedAtMs,
});
const connected = (atMs: number) => toConnection(arrival(atMs));
const lost = (atMs: number) => toConnection(arrival(atMs), atMs, { reason: 'connection-lost' });

function manualClock() {
  const timers: (() => void)[] = [];
  const clock = {
    nowMs: 0,
    now: () => clock.nowMs,
    monotonic: () => clock.nowMs,
    setTimer: (_: number, callback: () => void) => {
      timers.push(callback);
      return { cancel() {} };
    },
    fire: () => timers.splice(0).map((callback) => callback()),
  };
  return clock;
}

it("evicts the oldest devices of the user that fills the history, and nobody else's", () => {
  const history = new DeviceHistory(manualClock(), 20_000);
  history.connected('online', arrival(0, 'greedy'));
  for (const [index, user] of ['modest', ...Array(200).fill('greedy')].entries()) {
    history.connected(`${user}-${index}`, arrival(0, user));
    history.disconnected(`${user}-${index}`, { reason: 'connection-lost' });
    history.refused(`invented-${index}`, { ...arrival(0), atMs: 0, reason: 'Invalid credentials' });
    expect(history.offlineBytes).toBeLessThanOrEqual(20_000);
  }
  const has = (clientId: string) => history.records.has(clientId);
  expect(['online', 'modest-0', 'greedy-200', 'greedy-1'].map(has)).toEqual([true, true, true, false]);
});

it('forgets warnings after five minutes and reconnects after an hour', () => {
  const clock = manualClock();
  const history = new DeviceHistory(clock, 20_000);
  for (let count = 0; count < 10; count++) {
    clock.nowMs += 9000;
    history.connected('flap', arrival(clock.nowMs));
    history.disconnected('flap', { reason: 'connection-lost' });
  }
  const record = history.records.get('flap')!;
  const after = (minutes: number) => {
    const nowMs = clock.nowMs + minutes * 60_000;
    return [record.warnings(nowMs), record.reconnects(nowMs)];
  };
  expect([after(0), after(6), after(61)]).toEqual([
    [['flapping'], 9],
    [[], 9],
    [[], 0],
  ]);
  expect(record.connections).toHaveLength(5);
});

/** A topic and presence records that outlive their writers. After `writesLeft` writes, every write fails. */
function eventSite() {
  const clock = manualClock();
  const stored = new Map<string, Buffer>();
  const site = { clock, stored, log: [] as string[], writesLeft: Number.POSITIVE_INFINITY, blocked: '' };
  const failure = { refused: 'storage', message: 'failed' } as const;
  const counts = { pending: 0, written: 0, dropped: 0, failures: 0 };
  const publish = async ({ json }: { json: string }) => {
    const { clientId, connectedAtMs, reason = 'up' } = JSON.parse(json);
    if (clientId === site.blocked || site.writesLeft-- <= 0) return failure;
    return void site.log.push(`${clientId} ${connectedAtMs} ${reason}`);
  };
  const write = async (clientId: string, value: Buffer | null) => {
    if (site.writesLeft-- <= 0) return failure;
    return void (value === null ? stored.delete(clientId) : stored.set(clientId, value));
  };
  const open = (connections: Record<string, DeviceConnection> = {}) => {
    const hub = { clock, log: { warn() {} } } as unknown as Hub;
    const events = new ClientEvents(hub, { counts, publish } as unknown as EventTopic, {
      take: () => [...stored],
      write,
    });
    events.recover(new Map(Object.entries(connections)), (_, connection) =>
      toConnection(connection, clock.now(), { reason: 'hub-restarted' }),
    );
    events.start();
    return events;
  };
  return Object.assign(site, { counts, open });
}

it.each([undefined, connected(2)])(
  'ends with the true state after a crash at any write',
  async (survivor) => {
    for (let writes = 0; writes <= 9; writes++) {
      const site = eventSite();
      site.writesLeft = writes;
      const crashing = site.open();
      for (const event of [connected(1), lost(1), connected(2)]) crashing.add('a', event);
      await crashing.settled();
      crashing.close();
      site.writesLeft = Number.POSITIVE_INFINITY;
      await site.open(survivor && { a: survivor }).settled();
      const distinct = site.log.filter((line, index) => line !== site.log[index - 1]).join();
      const second = survivor ? '(^|,)a 2 up' : '(,a 2 up,a 2 hub-restarted)?';
      expect(distinct).toMatch(new RegExp(`^(a 1 up,a 1 (connection-lost|hub-restarted))?${second}$`));
      expect([site.stored.size, site.counts.pending]).toEqual([survivor ? 1 : 0, 0]);
    }
  },
);

it("bounds a client's waiting events without delaying other clients or losing its last state", async () => {
  const site = eventSite();
  const events = site.open();
  site.blocked = 'a';
  for (let number = 1; number <= 100; number++)
    for (const event of [connected(number), lost(number)]) events.add('a', event);
  events.add('a', connected(101));
  events.add('b', connected(1));
  await events.settled();
  expect(site.log).toEqual(['b 1 up']);
  expect(site.counts).toMatchObject({ pending: 65, dropped: 136 });
  expect(events.problem).toBe('failed');
  site.blocked = '';
  site.clock.fire();
  await events.settled();
  expect(site.log.slice(-2)).toEqual(['a 32 connection-lost', 'a 101 up']);
  expect(events.problem).toBeUndefined();
});
