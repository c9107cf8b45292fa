// Reads of large batches reserve memory first, and wait while their owner has no room.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { RetainedMessages } from '../../../../protocols/mqtt/delivery/retained/retained-messages.ts';
import { LargeReads } from '../../../../src/admin/http/large-reads.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';
import { ClientBuffers, STALL_MS } from '../../../../storage/base/client-buffers.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { type AdminFixture, openAdmin, withOverrides } from '../admin-fixture.ts';

const MIB = 1024 ** 2;
const POLL = { timeout: 15_000, interval: 5 };
const LARGE = 'v'.repeat(MIB);
const RETAINED_BYTES = 300 * 1024;
const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"';
/** One reservation of 3 MiB leaves its owner no room. Nothing counts as stalled until a test advances the clock. */
const stallClock = new TestClock();
const buffers = new ClientBuffers(8 * MIB, stallClock);

let admin: AdminFixture;
beforeAll(async () => {
  admin = await openAdmin({
    toml: `[storage]\ntail_cache_size = "1MiB"\n${MQTT_LISTENER}`,
    wrap: (target) => {
      const hub = withOverrides(target.hub, { memory: () => ({ ...target.hub.memory, buffers }) });
      return withOverrides(target, { hub: () => hub });
    },
  });
  const config = { 'max.message.bytes': `${2 * MIB}` };
  for (const name of ['stuck', 'mixed'])
    await admin.hub.topics.create({ name, partitions: 2, replicationFactor: 1, config });
  await admin.append('stuck', 0, [{ value: LARGE }]);
  for (const partition of [0, 1])
    for (const value of ['small', LARGE, 'last']) await admin.append('mixed', partition, [{ value }]);
  for (const topic of ['kept/a', 'kept/b']) {
    const body = { topic, payload: 'r'.repeat(RETAINED_BYTES), retain: true };
    await admin.call({ method: 'POST', path: '/api/v1/mqtt/publish', body });
  }
});
afterEach(async () => {
  vi.restoreAllMocks();
  await expect.poll(() => buffers.byteLength, POLL).toBeLessThan(MIB / 4);
});
afterAll(() => admin.close());

async function send(...paths: string[]): Promise<Socket> {
  const socket = connect(Number(new URL(admin.url).port), '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  socket.write(
    paths.map((path) => `GET /api/v1/topics/${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n`).join(''),
  );
  return socket;
}

/** Starts a read that has its reservation and does not end until `resume` is called. */
async function startStuckRead(): Promise<{ socket: Socket; resume(): void }> {
  const partition = admin.hub.topics.partition('stuck', 0)!;
  const read = partition.read.bind(partition);
  let resume: (() => void) | undefined;
  vi.spyOn(partition, 'read').mockImplementation(async (options) => {
    if (options.batchBytesMax! > MIB) await new Promise<void>((resolve) => (resume = resolve));
    return read(options);
  });
  const socket = await send('stuck/records/0/0?as=value');
  await expect.poll(() => resume, POLL).toBeDefined();
  return { socket: socket.resume(), resume: resume! };
}

it.each([
  ['records?from=1&to=2&partition=0', undefined],
  ['records/0/1?valueEncoding=utf8', undefined],
  ['tail?from=1&partition=0&overflow=wait', 2],
  ['tail?from=1&partition=0', 2],
])('delays %s without allocating while the owner has no room, but not a small read', async (path, events) => {
  const stuck = await startStuckRead();
  expect(buffers.byteLength).toBeGreaterThan(3 * MIB);
  const queued = vi.spyOn(LargeReads.prototype, 'add');
  const allocated = vi.spyOn(BufferPool.prototype, 'take');
  const response = admin.call({ path: `/api/v1/topics/mixed/${path}`, ...(events && { events }) });
  await expect.poll(() => queued.mock.calls.length, POLL).toBe(1);
  for (const [offset, value] of [
    [0, 'small'],
    [2, 'last'],
  ])
    expect((await admin.call(`/api/v1/topics/mixed/records/0/${offset}?as=value`)).text).toBe(value);
  expect(buffers.byteLength).toBeLessThan(4 * MIB);
  expect(allocated.mock.calls.filter(([bytes]) => bytes > MIB)).toEqual([]);
  stuck.resume();
  expect((await response).text.includes(LARGE)).toBe(true);
  expect(allocated.mock.calls.filter(([bytes]) => bytes > MIB)).toHaveLength(2);
});

it('keeps the reservation of a read in progress after a disconnect, and forgets a waiting read', async () => {
  const stuck = await startStuckRead();
  const [queued, removed] = [vi.spyOn(LargeReads.prototype, 'add'), vi.spyOn(LargeReads.prototype, 'remove')];
  const waiting = await send('mixed/records/0/1');
  await expect.poll(() => queued.mock.calls.length, POLL).toBe(1);
  stuck.socket.destroy();
  waiting.destroy();
  await expect.poll(() => removed.mock.calls, POLL).toEqual(queued.mock.calls);
  expect(buffers.byteLength).toBeGreaterThan(3 * MIB);
  stuck.resume();
});

it('completes pipelined reads of several partitions that together exceed the budget', async () => {
  const socket = await send('mixed/records', 'mixed/records/0/1/forms', 'mixed/records', 'mixed/records');
  let text = '';
  socket.on('data', (bytes) => (text += bytes));
  await expect.poll(() => text.match(/"end":\{"records":6,/g)?.length, POLL).toBe(3);
  expect(buffers.evictions).toBe(0);
});

it('delays a large page of retained messages while the owner has no room', async () => {
  const stuck = await startStuckRead();
  const queued = vi.spyOn(LargeReads.prototype, 'add');
  const read = vi.spyOn(RetainedMessages.prototype, 'read');
  const response = admin.call('/api/v1/mqtt/retained');
  await expect.poll(() => queued.mock.calls.length, POLL).toBe(1);
  expect(read).not.toHaveBeenCalled();
  stuck.resume();
  expect((await response).body).toMatchObject({ items: [{ topic: 'kept/a' }, { topic: 'kept/b' }] });
});

it.each([
  ['retained', 2],
  ['topics?parent=kept', 1],
])('reads the retained messages of mqtt/%s with memory reserved for %i', async (path, messages) => {
  const { read } = RetainedMessages.prototype;
  const reservedMessages: number[] = [];
  vi.spyOn(RetainedMessages.prototype, 'read').mockImplementation(function (this: RetainedMessages, topic) {
    reservedMessages.push(Math.floor(buffers.byteLength / (3 * RETAINED_BYTES)));
    return read.call(this, topic);
  });
  const { body } = await admin.call(`/api/v1/mqtt/${path}`);
  expect(body).toMatchObject({ items: [{ topic: 'kept/a' }, { topic: 'kept/b' }] });
  expect(reservedMessages).toEqual([messages, messages]);
});

it('counts a waiting read as delayed, and logs the close of the stalled read before it', async () => {
  const warn = vi.spyOn(admin.hub.log, 'warn');
  const { delays } = buffers;
  const stuck = await startStuckRead();
  const response = admin.call('/api/v1/topics/mixed/records/0/1?as=value');
  await expect.poll(() => buffers.delays, POLL).toBe(delays + 1);
  // The first period may have begun before the read did.
  stallClock.advance(STALL_MS);
  stallClock.advance(STALL_MS);
  stuck.resume();
  expect((await response).text === LARGE).toBe(true);
  expect(warn.mock.calls.filter(([event]) => event === 'admin-connection-closed')).toEqual([
    [
      'admin-connection-closed',
      { listener: 'admin', remote: '127.0.0.1', reason: expect.stringContaining('memory budget') },
    ],
  ]);
});

it('reports delayed reads in the metrics', async () => {
  const { buffers: hubBuffers, work } = admin.hub.memory;
  hubBuffers.delays = 7;
  expect((await admin.call('/metrics')).text).toContain(
    `polylog_memory_budget_actions_total{action="delayed"} ${work.waits + 7}\n`,
  );
});

it("starts one owner's reads in order as room appears, whatever other owners wait for", () => {
  const clock = new TestClock();
  const counters = { delays: 0 };
  const queue = new LargeReads(clock, counters);
  const started: string[] = [];
  let hasRoom = false;
  const add = (owner: string, name: string) => {
    const read = { hasRoom: () => hasRoom, start: () => void started.push(name) };
    queue.add(owner, read);
    return read;
  };
  const first = add('a', 'a1');
  add('a', 'a2');
  add('a', 'a3');
  add('b', 'b1');
  expect(started).toEqual(['a1', 'b1']);
  queue.remove('a', first);
  expect(started).toEqual(['a1', 'b1', 'a2']);
  hasRoom = true;
  clock.advance(100);
  expect(started).toEqual(['a1', 'b1', 'a2', 'a3']);
  expect(counters.delays).toBe(2);
});
