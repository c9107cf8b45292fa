// The search for a retried command: its results with a full or colliding cache, and its cost in reads.
import { expect, it, vi } from 'vitest';
import { findCommand } from '../../../../src/admin/commands/find-command.ts';
import { LogScanner } from '../../../../src/admin/commands/log-scan.ts';
import { RecentCommands } from '../../../../src/admin/commands/recent-commands.ts';
import { testRandom } from '../../../helpers/test-random.ts';
import { startCountedHub } from './counted-work.ts';

const HEADER = Buffer.from('polylog.receipt');

/** Command N has the ID `id-N.`, and goes to the devices in turn. */
async function setUp(deviceCount: number, bytesMax?: number, hash?: (id: string) => number) {
  const { node, hub, clock, readsOf } = await startCountedHub();
  const { records } = node.broker.messaging!;
  const { partitions } = hub.topics.get('commands')!;
  const recent = new RecentCommands(hub, bytesMax, hash);
  const topicOf = (index: number) => `commands/d-${index % deviceCount}`;
  let stored = 0;

  async function store(count: number, topicFor = topicOf): Promise<void> {
    for (const end = stored + count; stored < end;) {
      const indexes = Array.from({ length: Math.min(5000, end - stored) }, () => stored++);
      await Promise.all(
        indexes.map((index) =>
          hub.publish(partitions[0]!, (writer) => {
            const key = Buffer.from(topicFor(index));
            const header = Buffer.concat([HEADER, Buffer.from(`id-${index}.`)]);
            writer.startRecord(Math.floor(clock.now()), key, 0, key.length, 1);
            writer.header(header, 0, HEADER.length, HEADER.length, header.length);
            writer.endRecord(key, 0, 4, null);
          }),
        ),
      );
    }
  }

  async function offsetOf(index: number, mqttTopic = topicOf(index)) {
    const wanted = { id: `id-${index}.`, sender: undefined, mqttTopic };
    return (await recent.find(new LogScanner(hub, ''), records, partitions, wanted))?.command.offset;
  }

  async function sendToEach(): Promise<void> {
    for (let device = 0; device < deviceCount; device++) {
      expect(await offsetOf(stored)).toBeUndefined();
      await store(1);
    }
  }

  /** The reads for one send to each device, once the cache has caught up. */
  async function costOfRound() {
    await sendToEach();
    await hub.topicIndex.caughtUp();
    return readsOf('commands', sendToEach);
  }

  return { hub, clock, records, recent, readsOf, store, offsetOf, costOfRound };
}

it('a send reads as much after 10 minutes at 300 a second as at their start', async () => {
  const { recent, readsOf, store, offsetOf, costOfRound } = await setUp(50);
  await store(1000);
  const first = await costOfRound();
  // In runs for each device, so that the cache catches up with one pass over the log.
  await store(179_000, (index) => `commands/d-${Math.floor(index / 3580) % 50}`);
  const last = await costOfRound();
  expect(last).toMatchObject({ reads: first.reads, timeSearches: 0 });
  // The IDs are longer by two digits.
  expect(last.bytes).toBeLessThan(first.bytes * 1.05);
  expect(recent.bytes).toBeLessThan(11 * 1024 * 1024);
  await offsetOf(0);
  expect(await readsOf('commands', () => expect(offsetOf(50)).resolves.toBe(50))).toMatchObject({ reads: 1 });
}, 120_000);

it("the first send after a restart decodes only its own device's commands", async () => {
  const { hub, records, store, offsetOf } = await setUp(50);
  await store(10_000);
  await offsetOf(0);
  await hub.topicIndex.caughtUp();
  const messageOf = vi.spyOn(records, 'messageOf');
  expect(await offsetOf(1)).toBe(1);
  expect(messageOf.mock.calls.length).toBe(200);
});

it('beyond the memory, a send reads only the excess, and decodes none of it', async () => {
  const capacity = 20_000;
  const bytesMax = capacity * 60 + 10 * 1500;
  const { records, recent, readsOf, store, offsetOf, costOfRound } = await setUp(10, bytesMax);
  await store(capacity - 100);
  const level = await costOfRound();
  const costs: number[] = [];
  for (const count of [capacity / 10, capacity / 10, capacity * 0.8]) {
    await store(count);
    costs.push((await costOfRound()).bytes);
    expect(recent.bytes).toBeLessThanOrEqual(bytesMax);
  }
  const [tenthMore, fifthMore, double] = costs;
  expect(level.bytes).toBeLessThan(double / 100);
  expect(tenthMore).toBeLessThan(fifthMore);
  expect(fifthMore).toBeLessThan(double / 3);

  await offsetOf(50_000);
  const messageOf = vi.spyOn(records, 'messageOf');
  expect((await readsOf('commands', () => offsetOf(50_000))).reads).toBeGreaterThan(0);
  expect(messageOf).not.toHaveBeenCalled();
}, 120_000);

it('still finds a cached command whose record has been deleted, until the window ends', async () => {
  const { hub, clock, records, recent, store, offsetOf } = await setUp(1);
  const { partitions } = hub.topics.get('commands')!;
  const wanted = { id: 'id-1.', sender: undefined, mqttTopic: 'commands/d-0' };
  const find = () => recent.find(new LogScanner(hub, ''), records, partitions, wanted);
  await store(3);
  const { command, payloadDigest } = (await find())!;
  await partitions[0]!.deleteRecords(2);
  expect(partitions[0]!.logStartOffset).toBe(2);
  const { isExemptFromLifetime: _exempt, isRetained: _retained, ...fields } = command;
  expect(await find()).toEqual({ command: { ...fields, arrivalStamp: 0 }, payloadDigest });
  expect([await offsetOf(2), await offsetOf(3)]).toEqual([2, undefined]);
  clock.skip(601_000);
  expect(await find()).toBeUndefined();
});

it('frees the IDs that have left the window, and the topics that are no longer used', async () => {
  const { clock, recent, store, offsetOf } = await setUp(2);
  let steadyBytes = 0;
  for (let minute = 0; minute < 30; minute++) {
    await store(100);
    await Promise.all([offsetOf(0), offsetOf(1)]);
    if (minute === 9) steadyBytes = recent.bytes;
    clock.skip(61_000);
  }
  expect(recent.bytes).toBeLessThanOrEqual(steadyBytes);
  clock.skip(600_000);
  await offsetOf(0);
  expect(recent.bytes).toBeLessThan(500);
});

it.each([
  ['enough memory', undefined, undefined],
  ['IDs that all collide', undefined, () => 1],
  ['memory for some IDs', 9000, undefined],
  ['memory for some IDs, which collide', 9000, (id: string) => id.length],
  ['memory for one topic', 2000, undefined],
  ['no memory', 0, undefined],
])('with %s, finds exactly the commands of the last 10 minutes', async (_, bytesMax, hash) => {
  const random = testRandom();
  const { clock, recent, store, offsetOf } = await setUp(3, bytesMax, hash);
  const PER_STEP = 60;
  for (let step = 0; step < 12; step++) {
    await store(PER_STEP);
    const [oldest, end] = [Math.max(0, step - 2) * PER_STEP, (step + 1) * PER_STEP];
    for (const first of [oldest, Math.max(0, oldest - 3), end - 3, end, random.below(end), random.below(end)])
      await Promise.all(
        [first, first + 1, first + 2].map(async (index) => {
          expect(await offsetOf(index)).toBe(index >= oldest && index < end ? index : undefined);
        }),
      );
    expect(await offsetOf(end - 1, 'commands/d-0')).toBeUndefined();
    expect(recent.bytes).toBeLessThanOrEqual(bytesMax ?? Number.POSITIVE_INFINITY);
    clock.skip(240_000);
  }
});

it('a search for an ID decodes no other command', async () => {
  const { hub, records, store } = await setUp(50);
  await store(2000);
  const { partitions } = hub.topics.get('commands')!;
  const decodes = vi.spyOn(records, 'messageOf');
  const search = {
    id: 'id-7.',
    sender: undefined,
    partitions,
    query: undefined,
    records,
    accepts: () => true,
  };
  expect(await findCommand(new LogScanner(hub, ''), search)).toMatchObject({ offset: 7 });
  expect(decodes).toHaveBeenCalledTimes(1);
});
