// Callers that wait for receipts share their reads, and are woken by the receipt itself.

import { setMaxListeners } from 'node:events';
import { expect, it, onTestFinished, vi } from 'vitest';
import { appendEvent } from '../../../../protocols/mqtt/sessions/events/event-record.ts';
import { LogScanner } from '../../../../src/admin/commands/log-scan.ts';
import { PAUSE_MS, RECHECK_MS } from '../../../../src/admin/commands/receipt-feed.ts';
import { ReceiptReader } from '../../../../src/admin/commands/receipt-reader.ts';
import { Tally } from '../../../../src/admin/commands/tally.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import { startCountedHub } from './counted-work.ts';
import { call } from './fleet-fixture.ts';

const WAIT_MS = 300_000;
const ADDRESS = { mqttTopic: 'commands/pump', topic: 'commands', partition: 0, offset: 7 };

/** The callers' timers run only when the test advances `clock`. */
async function setUp() {
  const { node, hub, readsOf } = await startCountedHub();
  const clock = new TestClock(Date.now());
  const callersHub = new Proxy(hub, {
    get(target, name) {
      const value = name === 'clock' ? clock : target[name];
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
  const abort = new AbortController();
  setMaxListeners(0, abort.signal);
  onTestFinished(() => abort.abort());
  const scan = vi.spyOn(LogScanner.prototype, 'scan');
  const idle = async () => {
    await new Promise(setImmediate);
    await untilTrue(() => scan.mock.settledResults.every(({ type }) => type !== 'incomplete'));
    await new Promise(setImmediate);
  };

  function wait(id: string, recipients = ['pump']) {
    const command = { ...ADDRESS, id, timestampMs: clock.now(), expiresAtMs: null, arrivalStamp: 0 };
    const tally = new Tally(command, recipients);
    const partition = hub.topics.get('receipts')!.partitions[0]!;
    const start = { partition, offset: partition.highWatermark };
    const reader = new ReceiptReader(callersHub, new LogScanner(hub, ''), command, tally, start);
    return reader.read(WAIT_MS, abort.signal).then(() => ({ ...tally.counts, partial: reader.isPartial }));
  }

  function acknowledge(key: string, clientId = 'pump') {
    const json = JSON.stringify({ ...ADDRESS, clientId, outcome: 'acknowledged' });
    return appendEvent(hub, { topic: hub.topics.get('receipts') }, { clientId, key, json });
  }

  return { node, hub, clock, abort, readsOf, idle, wait, acknowledge };
}

const DELIVERED = { acknowledged: 1, waiting: 0, partial: false };

it('200 callers read no more than one, and each returns with its receipt', async () => {
  const { clock, readsOf, idle, wait, acknowledge } = await setUp();
  const costOfOtherReceipts = () =>
    readsOf('receipts', async () => {
      for (let index = 0; index < 20; index++) {
        await acknowledge('other');
        await idle();
        clock.advance(RECHECK_MS);
      }
    });
  const callers = [wait('c-0')];
  await idle();
  const alone = await costOfOtherReceipts();
  for (let index = 1; index < 200; index++) callers.push(wait(`c-${index}`));
  await idle();
  expect(alone.reads).toBe(20);
  expect(await costOfOtherReceipts()).toEqual(alone);

  // No time passes for the first receipt, and one pause for the others.
  await acknowledge('c-0');
  expect(await callers[0]).toMatchObject(DELIVERED);
  await idle();
  const cost = await readsOf('receipts', async () => {
    await Promise.all(callers.map((_, index) => acknowledge(`c-${index}`)));
    clock.advance(PAUSE_MS);
    for (const result of await Promise.all(callers)) expect(result).toMatchObject(DELIVERED);
  });
  expect(cost.reads).toBe(1);
  expect(clock.timerCount).toBe(0);
});

it('callers with one ID, and one that arrives during a read, each count every receipt', async () => {
  const { hub, clock, idle, wait, acknowledge } = await setUp();
  const early = [wait('group', ['a', 'b']), wait('group', ['a', 'b'])];
  await idle();
  const partition = hub.topics.get('receipts')!.partitions[0]!;
  const read = partition.read.bind(partition);
  let late: Promise<object> | undefined;
  vi.spyOn(partition, 'read').mockImplementationOnce(async (options) => {
    late = wait('late');
    await Promise.all([acknowledge('late'), acknowledge('group', 'b')]);
    return read(options);
  });
  await acknowledge('group', 'a');
  await idle();
  clock.advance(PAUSE_MS);
  for (const caller of early) expect(await caller).toMatchObject({ acknowledged: 2, waiting: 0 });
  expect(await late).toMatchObject(DELIVERED);
});

it('a caller gets its receipt after a failed read, and from an added partition', async () => {
  const { node, hub, clock, idle, wait, acknowledge } = await setUp();
  const id = ['a', 'b', 'c', 'd'].find((key) => hub.partitionFor(Buffer.from(key), 2) === 1)!;
  const [first, moved] = [wait('first'), wait(id)];
  await idle();
  vi.spyOn(hub.topics.get('receipts')!.partitions[0]!, 'read').mockRejectedValueOnce(new Error('EIO'));
  await acknowledge('first');
  expect(await first).toMatchObject(DELIVERED);
  await idle();
  await call(node, 'admin', 'topics/receipts/partitions', { count: 2 });
  await acknowledge(id);
  clock.advance(RECHECK_MS);
  expect(await moved).toMatchObject(DELIVERED);
});

it('a caller that times out or leaves keeps no timer', async () => {
  const { clock, abort, idle, wait } = await setUp();
  for (const end of [() => clock.advance(WAIT_MS), () => abort.abort()]) {
    const caller = wait('unanswered');
    await idle();
    end();
    expect(await caller).toMatchObject({ waiting: 1 });
    expect(clock.timerCount).toBe(0);
  }
});
