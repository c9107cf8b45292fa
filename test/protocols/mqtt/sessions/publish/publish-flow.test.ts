import { describe, expect, it } from 'vitest';
import { newCounters } from '../../../../../protocols/mqtt/counters.ts';
import type { Session } from '../../../../../protocols/mqtt/sessions/live/session.ts';
import { PublishFlow, UnstoredBytes } from '../../../../../protocols/mqtt/sessions/publish/publish-flow.ts';
import type { AppendRejected, Published } from '../../../../../protocols/port/index.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';

interface Deferred {
  readonly promise: Promise<Published | AppendRejected>;
  settle(result: Published | AppendRejected): void;
}

function deferred(): Deferred {
  let settle: Deferred['settle'] = () => undefined;
  const promise = new Promise<Published | AppendRejected>((resolve) => {
    settle = resolve;
  });
  return { promise, settle: (result) => settle(result) };
}

function createFlow(
  version: 4 | 5,
  limits: { publishesMax?: number; bytesMax?: number; totalMax?: number } = {},
  onRejected: () => void = () => undefined,
) {
  const events: string[] = [];
  const received = new Map<number, 'storing' | 'stored'>();
  const acknowledge = (firstByte: number, packetId: number, reasonCode: number) =>
    events.push(`${firstByte === 0x40 ? 'PUBACK' : 'PUBREC'} ${packetId} ${reasonCode}`);
  const rejectPublish = (qos: number, packetId: number, reasonCode: number) =>
    acknowledge(qos === 1 ? 0x40 : 0x50, packetId, reasonCode);
  // Only the members that PublishFlow uses.
  const session = { version, received, acknowledge, rejectPublish } as unknown as Session;
  const unstored = new UnstoredBytes(limits.totalMax ?? 1000);
  const counters = newCounters();
  const flow = new PublishFlow({
    session,
    context: { counters, unstored, hub: { log: { warn: (event: string) => events.push(event) } } },
    publishesMax: limits.publishesMax ?? 100,
    bytesMax: limits.bytesMax ?? 1000,
    callbacks: {
      onProgress: () => undefined,
      onFatalRejection: (reasonCode) => events.push(`close ${reasonCode}`),
      onRejected,
    },
  });
  return { flow, events, received, unstored, counters };
}

const TOO_LARGE: AppendRejected = { refused: 'too-large', message: 'large' };

const inbound = (qos: 1 | 2, packetId: number) => ({ qos, packetId });

it('counts a publish as stored only after its own write succeeds', async () => {
  const { flow, counters, unstored } = createFlow(5, { totalMax: 10 });
  const stored = deferred();
  flow.add(stored.promise, undefined, 0);
  flow.add(stored.promise, inbound(2, 1), 0);
  expect(counters.publishesStored).toBe(0);
  stored.settle({});
  await flow.settled();
  expect(counters.publishesStored).toBe(2);

  flow.acknowledgeDuplicate(inbound(2, 1));
  flow.acknowledgeDuplicate(inbound(2, 1), () => Promise.resolve({}));
  flow.add(Promise.resolve(TOO_LARGE), inbound(1, 2), 0);
  flow.addUnanswered(Promise.resolve({}), 10);
  flow.reject({ reasonCode: 0x99, message: 'invalid' }, undefined);
  flow.acknowledgeDropped(inbound(1, 3));
  expect(unstored.isFull).toBe(true);
  await flow.settled();
  expect(unstored.isFull).toBe(false);
  expect(counters).toMatchObject({ publishesStored: 2, publishesRefused: 2 });
});

describe('publish acknowledgements', () => {
  it('wait until the record is stored', async () => {
    const { flow, events } = createFlow(4);
    const stored = deferred();
    flow.add(stored.promise, inbound(1, 7), 0);
    await nextTurn();
    expect(events).toEqual([]);
    stored.settle({});
    await nextTurn();
    expect(events).toEqual(['PUBACK 7 0']);
  });

  it("reach every client that shares a flush, with that flush's outcome", async () => {
    const clients = [createFlow(5), createFlow(5), createFlow(5), createFlow(5)];
    const [stored, failed] = [deferred(), deferred()];
    for (const [index, write] of [stored, stored, failed, stored].entries())
      for (const packetId of [1, 2]) clients[index].flow.add(write.promise, inbound(1, packetId), 10);
    stored.settle({});
    await nextTurn();
    const acknowledged = ['PUBACK 1 0', 'PUBACK 2 0'];
    expect(clients.map(({ events }) => events)).toEqual([acknowledged, acknowledged, [], acknowledged]);
    // A flush that has already ended needs a new callback.
    clients[3].flow.add(stored.promise, inbound(1, 3), 10);
    failed.settle(TOO_LARGE);
    await nextTurn();
    expect(clients[3].events).toEqual([...acknowledged, 'PUBACK 3 0']);
    expect(clients[2].events).toEqual(['PUBACK 1 151', 'PUBACK 2 151']);
    expect(clients.map(({ flow }) => flow.isEmpty)).toEqual([true, true, true, true]);
  });

  it('reach a publish that joins a flush while it is being acknowledged', async () => {
    const failed = deferred();
    const late = createFlow(5);
    const first = createFlow(5);
    const last = createFlow(5, {}, () => late.flow.add(failed.promise, inbound(1, 3), 0));
    first.flow.add(failed.promise, inbound(1, 1), 0);
    last.flow.add(failed.promise, inbound(1, 2), 0);
    failed.settle(TOO_LARGE);
    await nextTurn();
    expect([first, last, late].flatMap(({ events }) => events)).toEqual([
      'PUBACK 1 151',
      'PUBACK 2 151',
      'PUBACK 3 151',
    ]);
  });

  it('follow publish order, regardless of flush order', async () => {
    const { flow, events } = createFlow(4);
    const [first, second] = [deferred(), deferred()];
    flow.add(first.promise, inbound(1, 1), 0);
    flow.add(second.promise, inbound(2, 2), 0);
    flow.add(first.promise, inbound(1, 3), 0);
    second.settle({});
    await nextTurn();
    expect(events).toEqual([]);
    first.settle({});
    await nextTurn();
    expect(events).toEqual(['PUBACK 1 0', 'PUBREC 2 0', 'PUBACK 3 0']);
  });

  it('share one promise callback per flush', async () => {
    const { flow, events } = createFlow(4);
    let subscriptions = 0;
    const stored = Promise.resolve<Published>({});
    const counting = new Proxy(stored, {
      get: (target, name) => {
        if (name === 'then') subscriptions++;
        const value: unknown = Reflect.get(target, name);
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
    for (let packetId = 1; packetId <= 100; packetId++) flow.add(counting, inbound(1, packetId), 0);
    await nextTurn();
    expect(subscriptions).toBe(1);
    expect(events).toHaveLength(100);
  });

  it('report rejections in order in MQTT 5', async () => {
    const { flow, events, counters } = createFlow(5);
    const stored = deferred();
    flow.add(stored.promise, inbound(1, 1), 0);
    flow.reject({ reasonCode: 0x90, message: 'no' }, inbound(1, 2));
    flow.add(Promise.resolve(TOO_LARGE), inbound(2, 3), 0);
    await nextTurn();
    expect(events).toEqual([]);
    stored.settle({});
    await nextTurn();
    expect(events).toEqual(['PUBACK 1 0', `PUBACK 2 ${0x90}`, `PUBREC 3 ${0x97}`]);
    expect(counters.publishesRefused).toBe(2);
  });

  it('are replaced by a disconnect on rejection in MQTT 3', async () => {
    const { flow, events } = createFlow(4);
    flow.add(Promise.resolve({}), inbound(1, 1), 0);
    flow.add(Promise.resolve(TOO_LARGE), inbound(1, 2), 0);
    await nextTurn();
    expect(events).toEqual(['PUBACK 1 0', `close ${0x97}`]);
  });

  it('are not sent for a QoS 0 rejection, which is only counted', async () => {
    const { flow, events, counters } = createFlow(4);
    flow.add(Promise.resolve(TOO_LARGE), undefined, 10);
    await nextTurn();
    expect(events).toEqual([]);
    expect(counters.publishesRefused).toBe(1);
  });

  it('stop after close, while pending bytes stay counted until stored', async () => {
    const { flow, events, unstored } = createFlow(4, { totalMax: 10 });
    const stored = deferred();
    flow.add(stored.promise, inbound(1, 1), 10);
    flow.close();
    expect(unstored.isFull).toBe(true);
    stored.settle({});
    await nextTurn();
    expect(events).toEqual([]);
    expect(unstored.isFull).toBe(false);
  });
});

describe('a duplicate QoS 2 publish', () => {
  it('is acknowledged only after the original is stored', async () => {
    const { flow, events, received } = createFlow(4);
    const stored = deferred();
    flow.add(stored.promise, inbound(2, 9), 0);
    flow.acknowledgeDuplicate(inbound(2, 9));
    expect(events).toEqual([]);
    stored.settle({});
    await nextTurn();
    expect(received.get(9)).toBe('stored');
    flow.acknowledgeDuplicate(inbound(2, 9));
    expect(events).toEqual(['PUBREC 9 0', 'PUBREC 9 0']);
  });

  it('counts as new if the original was rejected', async () => {
    const { flow, received } = createFlow(5);
    flow.add(Promise.resolve(TOO_LARGE), inbound(2, 9), 0);
    await nextTurn();
    expect(received.has(9)).toBe(false);
  });
});

describe('backpressure', () => {
  it('applies at the limit of unstored publishes', async () => {
    const { flow } = createFlow(4, { publishesMax: 2 });
    const stored = deferred();
    flow.add(stored.promise, undefined, 1);
    expect(flow.isFull).toBe(false);
    flow.add(stored.promise, undefined, 1);
    expect(flow.isFull).toBe(true);
    stored.settle({});
    await nextTurn();
    expect(flow.isFull).toBe(false);
  });

  it('applies at the per-client and global limits of unstored bytes', () => {
    const { flow } = createFlow(4, { bytesMax: 10 });
    flow.add(deferred().promise, undefined, 10);
    expect(flow.isFull).toBe(true);
    const { flow: other, unstored } = createFlow(4, { totalMax: 10 });
    unstored.add(10);
    expect(other.isFull).toBe(true);
  });

  it('keeps acknowledgements in order if the capacity callback publishes', async () => {
    const { flow, events, unstored } = createFlow(5, { totalMax: 10 });
    const [first, second] = [deferred(), deferred()];
    flow.add(first.promise, inbound(1, 1), 10);
    flow.add(second.promise, inbound(1, 2), 0);
    unstored.waitForCapacity(undefined, {
      onInputTurn: () => flow.reject({ reasonCode: 0x90, message: 'no' }, inbound(1, 3)),
    });
    second.settle({});
    first.settle({});
    await nextTurn();
    expect(events).toEqual(['PUBACK 1 0', 'PUBACK 2 0', `PUBACK 3 ${0x90}`]);
    expect(flow.isEmpty).toBe(true);
    expect(unstored.isFull).toBe(false);
  });

  it('keeps acknowledgements in order if the rejection callback publishes', async () => {
    const publishAgain = () => {
      if (events.length < 3) flow.reject({ reasonCode: 0x87, message: 'never' }, inbound(1, 3));
    };
    const { flow, events } = createFlow(5, {}, publishAgain);
    const stored = deferred();
    flow.add(stored.promise, inbound(1, 1), 0);
    flow.add(stored.promise, inbound(1, 2), 0);
    stored.settle(TOO_LARGE);
    await nextTurn();
    expect(events).toEqual([`PUBACK 1 ${0x97}`, `PUBACK 2 ${0x97}`, `PUBACK 3 ${0x87}`]);
    expect(flow.isEmpty).toBe(true);
  });

  it('calls a capacity callback once', () => {
    const unstored = new UnstoredBytes(10);
    let calls = 0;
    unstored.add(15);
    unstored.waitForCapacity(undefined, { onInputTurn: () => calls++ });
    unstored.remove(3);
    expect(calls).toBe(0);
    unstored.remove(5);
    unstored.add(10);
    unstored.remove(10);
    expect(calls).toBe(1);
  });
});
