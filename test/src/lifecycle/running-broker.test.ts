// Startup and shutdown order, tested with fake front ends.

import path from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import type { FrontEnd, ListenerOptions, ListenerView } from '../../../protocols/port/index.ts';
import type { AdminServer } from '../../../src/lifecycle/listeners.ts';
import { type Broker, type BrokerOptions, runBroker } from '../../../src/lifecycle/running-broker.ts';
import type { ServiceDefinition } from '../../../src/lifecycle/service-definition.ts';
import { type FileSystem, nodeFileSystem } from '../../../storage/index.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { configOf, listener } from '../broker-fixture.ts';
import { append, temporaryDirectory } from '../hub/hub-fixture.ts';
import { TestLog } from '../hub/test-log.ts';

afterEach(() => void vi.useRealTimers());

/** A front end that records its calls. `changes` overrides its methods. */
function recorded(protocol: string, steps: string[], changes: Partial<FrontEnd> = {}): ServiceDefinition {
  const views: ListenerView[] = [];
  const note = (step: string) => void steps.push(`${protocol}: ${step}`);
  const frontEnd: FrontEnd = {
    listen: async ({ name, host }: ListenerOptions) => {
      note(`listen ${name}`);
      const view = { name, protocol, host, port: 4000 + views.length, connections: 0 };
      views.push(view);
      return view;
    },
    listeners: () => views,
    drain: async () => note('drain'),
    close: async () => note('close'),
    ...changes,
  };
  return {
    name: protocol,
    protocols: [protocol],
    create: () => {
      note('create');
      return { service: frontEnd };
    },
  };
}

interface Signal {
  readonly promise: Promise<void>;
  fire(): void;
}

function signal(): Signal {
  let fire = (): void => undefined;
  const promise = new Promise<void>((resolve) => {
    fire = resolve;
  });
  return { promise, fire: () => fire() };
}

const adminServer = (overrides: Partial<AdminServer>): AdminServer => ({
  listeners: () => [],
  listen: async () => undefined,
  changeListener: () => undefined,
  closeListener: async () => undefined,
  close: async () => undefined,
  ...overrides,
});

test('starts one front end per protocol, then the admin server, which also stops after them', async () => {
  const steps: string[] = [];
  const listeners = [
    listener('admin', 'http'),
    listener('a1', 'a'),
    listener('b1', 'b'),
    listener('a2', 'a'),
  ];
  const startAdmin: BrokerOptions['startAdmin'] = async (broker, configs) => {
    steps.push(`admin: ${configs.map(({ name }) => name)}, ready: ${broker.ready()}`);
    const close = async () => void steps.push(`admin: close, ready: ${broker.ready()}`);
    return adminServer({ listeners: () => [{ ...listeners[0]!, port: 5000, connections: 0 }], close });
  };
  const factories = [recorded('a', steps), recorded('b', steps), recorded('unused', steps)];
  const config = configOf(path.join(temporaryDirectory(), 'data'), listeners);
  const broker = await runBroker(config, new TestLog(), factories, { startAdmin });
  expect(broker.ready()).toEqual([]);
  expect(broker.listeners().map(({ name, port }) => [name, port])).toEqual([
    ['admin', 5000],
    ['a1', 4000],
    ['b1', 4000],
    ['a2', 4001],
  ]);
  expect(broker.hub.topics.get('declared')?.partitions).toHaveLength(2);
  expect(broker.recovery).toMatchObject({ partitions: 2, recoveredBytes: 0, previousStopWasClean: true });
  await Promise.all([broker.stop(), broker.stop()]);
  expect(steps).toEqual([
    'a: create',
    'a: listen a1',
    'b: create',
    'b: listen b1',
    'a: listen a2',
    'admin: admin, ready: the hub is starting',
    'a: drain',
    'b: drain',
    'a: close',
    'b: close',
    'admin: close, ready: the hub is stopping',
  ]);
});

/** A service without listeners that records its calls. */
function recordedService(name: string, steps: string[], definition = {}): ServiceDefinition {
  const note = async (step: string) => void steps.push(`${name}: ${step}`);
  return {
    name,
    ...definition,
    create: ({ config }) => {
      void note(`create for ${config.rack}`);
      return {
        service: { start: () => note('start'), drain: () => note('drain'), close: () => note('close') },
        reconfigure: ({ rack }) => void note(`reconfigure for ${rack}`),
      };
    },
  };
}

test('services start and close in the steps that their definitions name', async () => {
  const steps: string[] = [];
  const isNeeded = () => true;
  const services = [
    recordedService('last', steps, { isNeeded, closesAfter: 'admin' }),
    recordedService('early', steps, { isNeeded, closesAfter: 'front-ends' }),
    recorded('a', steps),
    recordedService('stored', steps, { topic: 'declared' }),
    recordedService('late', steps, { isNeeded, startsAfterListeners: true }),
    recordedService('unused', steps, { isNeeded: () => false, topic: 'absent' }),
  ];
  const startAdmin = async () => {
    steps.push('admin: start');
    return adminServer({ close: async () => void steps.push('admin: close') });
  };
  const config = configOf(temporaryDirectory(), [listener('admin', 'http'), listener('a1', 'a')]);
  const broker = await runBroker({ ...config, rack: 'r' }, new TestLog(), services, { startAdmin });
  expect(steps.splice(0)).toEqual([
    ...['last', 'early', 'late'].map((name) => `${name}: create for r`),
    'last: start',
    'early: start',
    'a: create',
    'a: listen a1',
    'stored: create for r',
    'stored: start',
    'late: start',
    'admin: start',
  ]);
  await broker.stop();
  expect(steps).toEqual([
    ...['last', 'early', 'late', 'a', 'stored'].map((name) => `${name}: drain`),
    ...['late', 'a', 'stored', 'early', 'admin', 'last'].map((name) => `${name}: close`),
  ]);
});

test('a service starts once, when a reload needs it or its topic appears', async () => {
  const steps: string[] = [];
  const services = [
    recordedService('configured', steps, { isNeeded: ({ rack }) => rack !== 'old' }),
    recordedService('stored', steps, { topic: '__state' }),
  ];
  const config = { ...configOf(temporaryDirectory(), []), rack: 'old' };
  const broker = await runBroker(config, new TestLog(), services);
  expect(steps).toEqual([]);
  await broker.reconfigure({ ...config, rack: 'new' });
  await broker.hub.topics.ensureInternal('__state', 1, {});
  await untilTrue(() => steps.includes('stored: start'));
  await broker.reconfigure({ ...config, rack: 'newer' });
  expect(steps).toEqual([
    'configured: create for old',
    'configured: start',
    'configured: reconfigure for new',
    'stored: create for new',
    'stored: start',
    'configured: reconfigure for newer',
    'stored: reconfigure for newer',
  ]);
  await broker.stop();
});

test('a restart keeps the IDs and reports a clean shutdown', async () => {
  const config = configOf(temporaryDirectory(), []);
  const first = await runBroker(config, new TestLog(), []);
  const topicId = first.hub.topics.get('declared')?.topicId;
  await first.stop();
  const second = await runBroker(config, new TestLog(), []);
  expect(second.hub.topics.get('declared')?.topicId).toBe(topicId);
  expect(second.clusterId).toBe(first.clusterId);
  expect(second.recovery).toMatchObject({ previousStopWasClean: true, recoveredBytes: 0, cutBytes: 0 });
  await second.stop();
});

test('a bind failure fails startup and closes everything', async () => {
  const steps: string[] = [];
  const listen = () => Promise.reject(new Error('address already in use'));
  const factories = [recorded('a', steps), recorded('b', steps, { listen })];
  const config = configOf(temporaryDirectory(), [listener('a1', 'a'), listener('b1', 'b')]);
  await expect(runBroker(config, new TestLog(), factories)).rejects.toMatchObject({
    code: 'listen',
    message: 'listener "b1" cannot listen on 127.0.0.1:0: address already in use',
  });
  expect(steps.slice(-4)).toEqual(['a: drain', 'b: drain', 'a: close', 'b: close']);
  await (await runBroker(configOf(config.dataDirectory, []), new TestLog(), [])).stop();
});

test('an unknown protocol fails startup', async () => {
  const config = configOf(temporaryDirectory(), [listener('x', 'amqp')]);
  await expect(runBroker(config, new TestLog(), [])).rejects.toMatchObject({ code: 'protocol' });
});

test('rejects a second broker on the same data directory', async () => {
  const config = configOf(temporaryDirectory(), []);
  const first = await runBroker(config, new TestLog(), []);
  await expect(runBroker(config, new TestLog(), [])).rejects.toMatchObject({ code: 'locked' });
  expect(first.ready()).toEqual([]);
  await first.stop();
});

test('shutdown completes even if a front end hangs or fails', async () => {
  const log = new TestLog();
  const hang = () => new Promise<void>(() => undefined);
  const fail = () => Promise.reject(new Error('mine'));
  const factories = [recorded('a', [], { drain: hang, close: hang }), recorded('b', [], { drain: fail })];
  const config = configOf(temporaryDirectory(), [listener('a1', 'a'), listener('b1', 'b')]);
  const broker: Broker = await runBroker(config, log, factories);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const stopped = broker.stop();
  await vi.advanceTimersByTimeAsync(3500);
  await stopped;
  vi.useRealTimers();
  const incomplete = log.entries.filter(({ event }) => event === 'stop-incomplete');
  expect(incomplete.map(({ fields }) => fields)).toEqual([
    { what: 'drain b', error: new Error('mine') },
    { what: 'drain a', limitMs: 2000 },
    { what: 'a', limitMs: 3500 },
  ]);
  expect(broker.hasStopFailed).toBe(false);
  await (await runBroker(configOf(config.dataDirectory, []), new TestLog(), [])).stop();
});

test('shutdown continues past its time limits while a front end makes progress', async () => {
  const log = new TestLog();
  const work = async (onProgress?: () => void) => {
    for (let step = 0; step < 15; step++)
      await new Promise((resolve) => setTimeout(resolve, 400)).then(onProgress);
  };
  const onStopProgress = vi.fn();
  const config = configOf(temporaryDirectory(), [listener('a1', 'a')]);
  const broker = await runBroker(config, log, [recorded('a', [], { drain: work, close: work })], {
    onStopProgress,
  });
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const stopped = broker.stop();
  await vi.advanceTimersByTimeAsync(12_000);
  await stopped;
  expect(log.entries.filter(({ event }) => event === 'stop-incomplete')).toEqual([]);
  expect(onStopProgress.mock.calls.length).toBeGreaterThanOrEqual(30);
});

test('a service can store its state for seconds, because the whole stop has one limit', async () => {
  const log = new TestLog();
  let stored: unknown;
  const close = async () => {
    await new Promise((resolve) => setTimeout(resolve, 3000));
    stored = await append(broker.hub.topics.get('declared')!.partitions[0]!, 'last write');
  };
  const config = configOf(temporaryDirectory(), [listener('a1', 'a')]);
  const broker: Broker = await runBroker(config, log, [recorded('a', [], { close })]);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const stopped = broker.stop();
  await vi.advanceTimersByTimeAsync(3000);
  await stopped;
  expect(stored).toMatchObject({ baseOffset: 0 });
  expect(log.events('error')).toEqual([]);
});

/** Stops a broker whose two partitions close only when the test allows it. */
async function stopOnSlowDisk() {
  const log = new TestLog();
  const gates = [0, 1].map(() => ({ reached: signal(), opened: signal(), passed: signal() }));
  let arrivals = 0;
  let closedLogs = 0;
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    async rename(from, to) {
      const gate = to.endsWith('recovery-checkpoint.json') ? gates[arrivals++] : undefined;
      gate?.reached.fire();
      await gate?.opened.promise;
      return nodeFileSystem.rename(from, to);
    },
  };
  const onStopProgress = () => gates[closedLogs++]?.passed.fire();
  const config = configOf(temporaryDirectory(), []);
  const broker = await runBroker(config, log, [], { fileSystem, onStopProgress });
  for (const partition of broker.hub.topics.get('declared')!.partitions) await append(partition, 'record');
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const stopped = broker.stop();
  await Promise.all(gates.map(({ reached }) => reached.promise));
  return {
    stopped,
    closePartition(index: number): Promise<void> {
      gates[index]!.opened.fire();
      return gates[index]!.passed.promise;
    },
    incomplete: () =>
      log.entries.filter(({ event }) => event === 'stop-incomplete').map(({ fields }) => fields),
  };
}

test('shutdown continues past its time limit while logs keep closing', async () => {
  const { stopped, closePartition, incomplete } = await stopOnSlowDisk();
  for (const index of [0, 1]) {
    await vi.advanceTimersByTimeAsync(4000);
    await closePartition(index);
  }
  await stopped;
  expect(incomplete()).toEqual([]);
});

test('shutdown gives up 4.5 s after the last log closed', async () => {
  const { stopped, closePartition, incomplete } = await stopOnSlowDisk();
  await vi.advanceTimersByTimeAsync(4000);
  await closePartition(0);
  await vi.advanceTimersByTimeAsync(4499);
  expect(incomplete()).toEqual([]);
  await vi.advanceTimersByTimeAsync(1);
  await stopped;
  expect(incomplete()).toEqual([{ what: 'log store', limitMs: 4500 }]);
});

test.each(['create', 'listen'] as const)(
  'a stop while a reload waits for %s leaves nothing open, and nothing is opened after it',
  async (waitsFor) => {
    const steps: string[] = [];
    const [begun, released] = [signal(), signal()];
    const slowly = async (step: string): Promise<void> => {
      if (step !== waitsFor) return;
      begun.fire();
      await released.promise;
    };
    const listen = async ({ name, host, port }: ListenerOptions): Promise<ListenerView> => {
      await slowly('listen');
      steps.push(`b: listen ${name}`);
      return { name, protocol: 'b', host, port, connections: 0 };
    };
    const quick = recorded('b', steps, { listen });
    const slow: ServiceDefinition = {
      name: 'b',
      protocols: ['b'],
      create: async (context) => {
        await slowly('create');
        return quick.create(context);
      },
    };
    const config = configOf(temporaryDirectory(), [listener('a1', 'a')]);
    const broker = await runBroker(config, new TestLog(), [recorded('a', steps), slow]);
    const next = { ...config, listeners: [...config.listeners, listener('b1', 'b'), listener('b2', 'b')] };
    const reconfigured = broker.reconfigure(next).catch((error: { code?: string }) => error.code);
    await begun.promise;
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    const stopped = broker.stop();
    await vi.advanceTimersByTimeAsync(500);
    vi.useRealTimers();
    await stopped;
    released.fire();
    expect(await reconfigured).toBe('stopping');
    const stepsOfB = steps.filter((step) => step.startsWith('b:'));
    expect(stepsOfB).not.toContain('b: listen b2');
    expect(stepsOfB).toEqual(
      waitsFor === 'create'
        ? ['b: create', 'b: close']
        : ['b: create', 'b: drain', 'b: close', 'b: listen b1', 'b: close'],
    );
  },
);
