// Admission when many clients connect together.
import { Duplex } from 'node:stream';
import { generate, type Packet } from 'mqtt-packet';
import { expect, it } from 'vitest';
import { ENDS_PER_TURN } from '../../../../../protocols/mqtt/connections.ts';
import {
  AdmissionProbe,
  PAUSE_MAX_MS,
  PROBE_INTERVAL_MS,
} from '../../../../../protocols/mqtt/wire/limits/admission-probe.ts';
import {
  Arrivals,
  BURST_TURNS,
  GATHERING_TURNS_MAX,
  SLOW_START_MS,
  STALL_MS,
  STARTS_MAX,
  STARTS_PER_TURN,
} from '../../../../../protocols/mqtt/wire/limits/arrivals.ts';
import { TestClock } from '../../../../helpers/clocks.ts';
import { connectPacket, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { type Serving, serve } from '../../front-end-fixture.ts';
import { recordCount, stateLogOf } from '../../sessions/persistence/sessions-fixture.ts';

function queueFleet(probe?: () => Promise<void>) {
  const clock = new TestClock();
  const arrivals = new Arrivals(clock, probe && new AdmissionProbe(clock, probe));
  const starts: { owner: string; finish(): void }[] = [];
  const client = { isAwaitingConnect: true, onQueued() {}, async pollInput() {} };
  const arrive = (owner: string) =>
    void arrivals.admit(owner, client, () => new Promise((finish) => starts.push({ owner, finish })));
  for (let count = 0; count < 1000; count++) arrive('fleet');
  return { clock, arrivals, starts, arrive };
}

it('starts a bounded number of sessions, and users take turns', async () => {
  const { arrivals, starts, arrive } = queueFleet();
  await turns(20);
  expect([starts.length, arrivals.waitingCount]).toEqual([STARTS_PER_TURN, 1000 - STARTS_PER_TURN]);
  arrive('operator');
  starts[0]!.finish();
  await turns(5);
  expect(starts.slice(STARTS_PER_TURN).map(({ owner }) => owner)).toEqual(['fleet', 'operator']);
});

it('starts more sessions together while they finish quickly, a few per turn, and fewer when they are slow', async () => {
  const { clock, starts } = queueFleet();
  const counts: number[] = [];
  for (const durationMs of [0, 0, 0, 0, SLOW_START_MS, 0]) {
    clock.advance(durationMs);
    for (const { finish } of starts.splice(0)) finish();
    for (let turn = 1; turn <= 20; turn++) {
      await turns(1);
      expect(starts.length).toBeLessThanOrEqual(turn * STARTS_PER_TURN);
    }
    counts.push(starts.length);
  }
  expect(counts).toEqual([32, 64, STARTS_MAX, STARTS_MAX, STARTS_PER_TURN, 32]);
});

it("pauses while a cluster's probe is overdue, but not for ever", async () => {
  const probes: (() => void)[] = [];
  const { clock, starts } = queueFleet(() => new Promise((resolve) => probes.push(resolve)));
  const admitsAfter = async (durationMs: number): Promise<boolean> => {
    clock.advance(durationMs);
    for (const { finish } of starts.splice(0)) finish();
    await turns(20);
    return starts.length > 0;
  };
  expect(await admitsAfter(0)).toBe(true);
  probes[0]!();
  expect(await admitsAfter(PROBE_INTERVAL_MS)).toBe(true);
  expect(await admitsAfter(PROBE_INTERVAL_MS - 1)).toBe(true);
  expect(await admitsAfter(1)).toBe(false);
  probes[1]!();
  expect(await admitsAfter(0)).toBe(true);
  expect(await admitsAfter(PROBE_INTERVAL_MS)).toBe(false);
  expect(await admitsAfter(PAUSE_MAX_MS)).toBe(true);
  expect(probes).toHaveLength(4);
});

it('admits further clients if no start finishes', async () => {
  const { clock, starts } = queueFleet();
  await turns(20);
  clock.advance(STALL_MS);
  await turns(20);
  expect(starts).toHaveLength(2 * STARTS_PER_TURN);
});

it('admits a fleet whose clients time out and retry faster than sessions start', async () => {
  const [devices, timeoutMs, startMs] = [9000, 5000, 400];
  const clock = new TestClock();
  const arrivals = new Arrivals(clock);
  let online = 0;
  const connect = (name: string) => {
    const client = { isAwaitingConnect: true, onQueued() {}, async pollInput() {} };
    attempts.push({ name, client, atMs: clock.monotonic() });
    void arrivals.admit(name, client, async () => {
      await new Promise<void>((resolve) => clock.setTimer(startMs, resolve));
      if (client.isAwaitingConnect) online++;
      client.isAwaitingConnect = false;
    });
  };
  const attempts: { name: string; client: { isAwaitingConnect: boolean }; atMs: number }[] = [];
  // Two and a half times as long as patient clients need.
  for (let nowMs = 0; nowMs < (2.5 * devices * startMs) / STARTS_MAX; nowMs += 100) {
    for (let index = nowMs; index < Math.min(devices, nowMs + 100); index++) connect(`d${index}`);
    while (attempts[0] !== undefined && attempts[0].atMs + timeoutMs <= clock.monotonic()) {
      const { name, client } = attempts.shift()!;
      // Clients add jitter to their retries.
      if (client.isAwaitingConnect)
        clock.setTimer((Number(name.slice(1)) * 7919) % 2000, () => connect(name));
      client.isAwaitingConnect = false;
    }
    await turns(10);
    clock.advance(100);
  }
  expect(online).toBe(devices);
});

const encode = (packet: Packet) => generate(packet, { protocolVersion: 5 });
const deviceConnect = (clientId: string) =>
  connectPacket(5, {
    clientId,
    will: { topic: `status/${clientId}`, payload: Buffer.from('offline'), qos: 0 },
    properties: { sessionExpiryInterval: 600 },
  });

/** Sends the CONNECT packets of a fleet within one turn. */
async function connectTogether({ frontEnd }: Serving, length: number): Promise<Duplex[]> {
  const streams = Array.from(
    { length },
    () => new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() }),
  );
  const transport = { listener: 'mqtt', remoteAddress: '', isWebSocket: false, rejection: undefined };
  for (const stream of streams) await frontEnd.accept({ ...transport, stream, security: { settings: {} } });
  await turns(1);
  for (const [index, stream] of streams.entries()) stream.push(encode(deviceConnect(`d${index}`)));
  return streams;
}

it('skips waiting clients that have given up, but keeps the publish of one that did not wait for CONNACK', async () => {
  const serving = await serve();
  const watcher = await serving.client(5);
  await subscribe(watcher, { topic: 'status/#', qos: 0 });
  const streams = await connectTogether(serving, 100);
  streams[99]!.push(encode(publishPacket('status/last', { qos: 0 })));
  for (const stream of streams.slice(50)) stream.push(null);
  expect((await watcher.expect('publish')).topic).toBe('status/last');
  expect(serving.frontEnd.counters).toMatchObject({ connectionsAccepted: 52, connectionsRefused: 49 });
});

it('stops a fleet over several turns, and publishes every will', async () => {
  const serving = await serve();
  const { frontEnd } = serving;
  const streams = await connectTogether(serving, 3 * ENDS_PER_TURN);
  await untilTrue(() => frontEnd.counters.connectionsAccepted === streams.length);
  for (const stream of streams) stream.on('finish', () => stream.destroy());
  const drained = frontEnd.drain();
  expect(streams.filter(({ writableEnded }) => writableEnded)).toHaveLength(ENDS_PER_TURN);
  await drained;
  expect(recordCount(serving, 'status')).toBe(streams.length);
});

it('does not count the wait for a turn against connect_timeout', async () => {
  const serving = await serve();
  const { counters } = serving.frontEnd;
  await connectTogether(serving, 200);
  serving.hub.clock.advance(30_000);
  await untilTrue(() => counters.connectionsAccepted + counters.connectionsRefused === 200);
  expect(counters.connectionsRefused).toBe(0);
});

it('does not let an overtaken CONNECT publish the will of a device that is online', async () => {
  const pending: ((verdict: undefined) => void)[] = [];
  const { raw } = await serve(
    {},
    10,
    {},
    {
      preConnect: () => (pending.length > 0 ? undefined : new Promise((resolve) => pending.push(resolve))),
    },
  );
  const [earlier, later] = [await raw(5), await raw(5)];
  earlier.send(deviceConnect('d'));
  await untilTrue(() => pending.length > 0);
  later.send(deviceConnect('d'));
  await later.expect('connack');
  pending[0]!(undefined);
  expect(await earlier.end()).toEqual([]);
  later.send({ cmd: 'pingreq' });
  await later.expect('pingresp');
});

it('refuses an overtaken CONNECT while the later one is still being stored', async () => {
  const pending: ((verdict: undefined) => void)[] = [];
  const preConnect = () =>
    pending.length > 0 ? undefined : new Promise<undefined>((resolve) => pending.push(resolve));
  const serving = await serve({}, 10, {}, { preConnect });
  const [earlier, later] = [await serving.raw(5), await serving.raw(5)];
  const log = stateLogOf(serving);
  let flush!: () => void;
  log.barrier = new Promise((resolve) => {
    flush = resolve;
  });
  earlier.send(deviceConnect('d'));
  await untilTrue(() => pending.length > 0);
  later.send(deviceConnect('d'));
  await untilTrue(() => log.live.has('sd'));
  pending[0]!(undefined);
  await turns(5);
  flush();
  await later.expect('connack');
  later.send({ cmd: 'pingreq' });
  await later.expect('pingresp');
  expect(await earlier.end()).toEqual([]);
});

it('reads the packets that arrived during a stall before it applies a timeout', async () => {
  const { client, raw, hub, frontEnd } = await serve();
  const [connected, connecting] = [await client(5, { keepalive: 10 }), await raw(5)];
  await untilTrue(() => frontEnd.listeners()[0]?.connections === 2);
  connected.send({ cmd: 'pingreq' });
  connecting.send(connectPacket(5, { clientId: 'late' }));
  hub.clock.jump(20_000);
  await connected.expect('pingresp');
  expect((await connecting.expect('connack')).reasonCode).toBe(0);
});

it('gathers clients for a bounded number of turns while every turn accepts a socket', async () => {
  const arrivals = new Arrivals(new TestClock());
  const client = { isAwaitingConnect: true, onQueued() {}, async pollInput() {} };
  let started = 0;
  const accept = async (sockets: number) => {
    for (let count = 0; count < sockets; count++) {
      arrivals.noteAccepted();
      void arrivals.admit(undefined, client, () => void started++);
      await turns(1);
    }
  };
  await accept(BURST_TURNS + GATHERING_TURNS_MAX);
  expect(started).toBe(BURST_TURNS);
  await accept(1);
  expect(started).toBe(BURST_TURNS + STARTS_PER_TURN);
  await accept(20);
  await turns(4);
  expect(arrivals.waitingCount).toBe(0);
});
