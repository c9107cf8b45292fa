import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { Sink } from '../../../../../protocols/mqtt/wire/output/output.ts';
import { FlushQueue, Output, OutputBuffers } from '../../../../../protocols/mqtt/wire/output/output.ts';
import { QUIET_BUDGET_MS } from '../../../../../storage/base/work-scheduler.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { mostPerTurn, useWorkClock } from '../../../../helpers/work-turns.ts';

const ACKNOWLEDGEMENT = Buffer.from([0x40, 2, 0, 1]);

/** A socket that records writes and completes them on request. */
class FakeSink implements Sink {
  readonly writes: Buffer[] = [];
  readonly #callbacks: (() => void)[] = [];
  corked = 0;

  get writableLength(): number {
    return 0;
  }

  write(chunk: Buffer, written?: () => void): boolean {
    // Not copied, so that premature buffer reuse is detected.
    this.writes.push(chunk);
    this.#callbacks.push(written);
    return true;
  }

  cork(): void {
    this.corked++;
  }

  uncork(): void {
    this.corked--;
  }

  completeWrites(): void {
    for (const written of this.#callbacks.splice(0)) written?.();
  }

  get text(): string {
    return Buffer.concat(this.writes).toString('latin1');
  }
}

function createQueue() {
  const flushes: (() => void)[] = [];
  const buffers = new OutputBuffers();
  const queue = new FlushQueue((flush) => flushes.push(flush));
  const endTurn = () => {
    for (const flush of flushes.splice(0)) flush();
  };
  return { buffers, queue, endTurn };
}

function createOutput() {
  const sink = new FakeSink();
  const { buffers, queue, endTurn } = createQueue();
  return { sink, output: new Output(sink, buffers, queue), endTurn, queue };
}

describe('Output', () => {
  it('writes a large run in order and at once, although the turn has no time left', () => {
    let nowMs = 0;
    useWorkClock(() => nowMs).mayRun('backlog', undefined);
    nowMs += QUIET_BUDGET_MS;
    const { sink, output } = createOutput();
    const runs = ['a', 'b'.repeat(40_000), 'c', 'd'.repeat(40_000)];
    for (const run of runs) output.writeRun(Buffer.from(run));
    expect(sink.text).toBe(runs.join(''));
  });

  it('coalesces writes within an event loop iteration', () => {
    const { sink, output, endTurn } = createOutput();
    for (const text of ['a', 'b', 'c']) output.write(Buffer.from(text));
    expect(sink.writes).toHaveLength(0);
    endTurn();
    expect(sink.writes).toHaveLength(1);
    expect(sink.text).toBe('abc');
  });

  it('copies a shared packet only to coalesce it with other output', () => {
    const { sink, output, endTurn } = createOutput();
    const shared = Buffer.from('shared');
    output.writeShared(shared);
    endTurn();
    expect(sink.writes[0]).toBe(shared);
    output.writeShared(shared);
    output.write(Buffer.from('!'));
    endTurn();
    expect(sink.writes).toHaveLength(2);
    expect(sink.text).toBe('sharedshared!');
  });

  it('flushes early when the buffer fills', () => {
    const { sink, output } = createOutput();
    for (let written = 0; written < 100_000; written += 1000) output.write(Buffer.alloc(1000, 'x'));
    expect(sink.writes.length).toBeGreaterThan(0);
    expect(output.pendingBytes).toBeLessThan(65_536);
  });

  it('discards writes after close', () => {
    const { sink, output, endTurn } = createOutput();
    output.write(Buffer.from('before'));
    output.close();
    for (let written = 0; written < 300_000; written += 1000) output.write(Buffer.alloc(1000));
    output.writeShared(Buffer.from('after'));
    endTurn();
    expect(sink.writes).toHaveLength(0);
    expect(output.pendingBytes).toBeLessThan(65_536);
  });

  const steps = fc.array(
    fc.oneof(
      fc.record({ kind: fc.constant('write' as const), length: fc.nat(3000) }),
      fc.record({ kind: fc.constant('shared' as const), length: fc.integer({ min: 1, max: 50_000 }) }),
      fc.record({ kind: fc.constant('reference' as const), length: fc.integer({ min: 1, max: 80_000 }) }),
      fc.record({ kind: fc.constant('range' as const), length: fc.integer({ min: 1, max: 1500 }) }),
      fc.constant({ kind: 'turn' as const, length: 0 }),
      fc.constant({ kind: 'written' as const, length: 0 }),
    ),
    { maxLength: 60 },
  );

  it('preserves byte order and reuses no buffer too early', async () => {
    await fc.assert(
      fc.property(steps, (sequence) => {
        const { sink, output, endTurn, queue } = createOutput();
        let expected = '';
        let seen = '';
        // Consecutive ranges reuse one buffer.
        const range = Buffer.alloc(64 * 1024);
        let rangeNumber = 0;
        const writeRange = (length: number) => {
          for (let offset = 0; offset < range.length; offset += 4)
            range.writeUInt32BE(offset * 16 + rangeNumber, offset);
          rangeNumber++;
          const source = { payload: range, rangeBytes: range, rangeEnd: 60_000, rangeNumber };
          // The last payloads lie beyond rangeEnd.
          for (let start = 0; start + length <= range.length; start += length + 500) {
            const offset = output.reserve(length);
            output.copy({ ...source, payloadStart: start, payloadEnd: start + length }, offset);
            output.commit(length);
            expected += range.toString('latin1', start, start + length);
          }
        };
        // Inspect the bytes as late as possible: just before the writes complete.
        const drainSink = () => {
          seen += sink.text;
          sink.writes.length = 0;
          sink.completeWrites();
        };
        for (const [index, { kind, length }] of sequence.entries()) {
          expect(output.pendingBytes - sink.writableLength).toBe(
            expected.length - seen.length - sink.writes.reduce((sum, chunk) => sum + chunk.length, 0),
          );
          if (kind === 'turn') endTurn();
          if (kind === 'written') drainSink();
          if (kind === 'range') writeRange(length);
          if (kind === 'turn' || kind === 'written' || kind === 'range') continue;
          const bytes = Buffer.alloc(length, 97 + (index % 26));
          expected += bytes.toString('latin1');
          if (kind === 'write') output.write(bytes);
          else if (kind === 'shared') output.writeShared(bytes);
          else output.writeReference(bytes);
        }
        endTurn();
        drainSink();
        expect(seen.length).toBe(expected.length);
        expect(queue.bytesSent).toBe(expected.length);
        expect(seen === expected).toBe(true);
        expect(sink.corked).toBe(0);
      }),
    );
  });
});

it.each([
  ['writeShared', 512 * 1024, 1],
  ['writeReference', 512 * 1024, 1],
  ['writeShared', 200, 0],
])('%s spreads a fan-out of %i bytes over turns, and lets others pass', async (method, bytes, drains) => {
  const queue = new FlushQueue(setImmediate);
  const writes = () => queue.bytesSent / bytes;
  useWorkClock(() => writes() / 8);
  const send = (packet: Buffer) => {
    const client = { sink: new FakeSink(), drains: 0 };
    const output = new Output(client.sink, new OutputBuffers(), queue, { onDrain: () => client.drains++ });
    output[method](packet);
    return Object.assign(client, { output });
  };
  const image = Buffer.alloc(bytes);
  const fleet = Array.from({ length: 5000 }, () => send(image));
  const others = [send(Buffer.from('ping')), send(Buffer.alloc(bytes / 4))];
  const last = fleet.at(-1)!;
  const most = await mostPerTurn(writes, async () => {
    await untilTrue(() => others.every(({ sink }) => sink.writes.length === 1));
    expect(writes()).toBeLessThan(fleet.length / 10);
    last.output.write(Buffer.from('next'));
    await untilTrue(() => fleet.every(({ sink }) => sink.writes.length > 0));
  });
  expect(most).toBeLessThanOrEqual(2 * 8 * QUIET_BUDGET_MS);
  expect(fleet.slice(0, -1).every(({ sink }) => sink.writes[0] === image)).toBe(true);
  expect([`${Buffer.concat(last.sink.writes).subarray(bytes)}`, last.drains]).toEqual(['next', drains]);
});

describe('a hub that is behind with its acknowledgements', () => {
  const PINGRESP = Buffer.from([0xd0, 0]);
  const MESSAGE = Buffer.from('\x30\x14\x00\x0ccommands/allupdate');

  /** 50 turns have each left the acknowledgements of 100 devices. A turn has time for 64 writes. */
  function fallBehind() {
    const { buffers, queue, endTurn } = createQueue();
    const devices = Array.from({ length: 7000 }, () => new Output(new FakeSink(), buffers, queue));
    const writes = () => devices.reduce((sum, { sink }) => sum + sink.writes.length, 0);
    // An earlier urgent reply must not keep a device in that lane.
    for (const device of devices) {
      device.write(PINGRESP);
      device.flush();
      device.sink.writes.length = 0;
    }
    endTurn();
    useWorkClock(() => writes() / 8);
    const behind = devices.slice(0, 5000);
    for (const [index, device] of behind.entries()) {
      device.write(ACKNOWLEDGEMENT);
      if (index % 100 === 99) endTurn();
    }
    const finish = () => untilTrue(() => devices.every(({ pendingBytes }) => pendingBytes === 0));
    return { behind, idle: devices.slice(5000), writes, endTurn, finish };
  }

  it('gives a broadcast a part of the writes in proportion to its recipients', async () => {
    const { behind, idle, writes, endTurn, finish } = fallBehind();
    const before = writes();
    const waitingCount = behind.filter(({ pendingBytes }) => pendingBytes > 0).length;
    for (const device of idle) device.writeShared(MESSAGE);
    endTurn();
    await untilTrue(() => idle.every(({ sink }) => sink.text === `${MESSAGE}`));
    expect(idle.length / (writes() - before)).toBeCloseTo(idle.length / (idle.length + waitingCount), 1);
    await finish();
    expect(behind.filter(({ sink }) => sink.text !== `${ACKNOWLEDGEMENT}`)).toEqual([]);
  });

  it('does not move a waiting acknowledgement to the end of a broadcast', async () => {
    const { behind, idle, writes, endTurn, finish } = fallBehind();
    const before = writes();
    const next = behind.find(({ pendingBytes }) => pendingBytes > 0);
    for (const device of [...idle, next]) device.write(MESSAGE);
    endTurn();
    await untilTrue(() => next.sink.writes.length > 0);
    expect(writes() - before).toBeLessThan(idle.length / 4);
    await finish();
    expect(next.sink.writes.map(String)).toEqual([`${ACKNOWLEDGEMENT}${MESSAGE}`]);
  });

  it.each([
    ['a copied message', 'write', MESSAGE],
    ['a shared message', 'writeShared', MESSAGE],
    ['PUBREL', 'write', Buffer.from([0x62, 2, 0, 1])],
    ['CONNACK', 'write', Buffer.from([0x20, 2, 0, 0])],
    ['a run of messages', 'writeReference', MESSAGE],
    ['SUBACK', 'write', Buffer.from([0x90, 3, 0, 1, 1])],
    ['UNSUBACK', 'write', Buffer.from([0xb0, 2, 0, 1])],
    ['PINGRESP', 'write', PINGRESP],
  ])('sends %s soon, behind its own waiting acknowledgement', async (_, method, packet) => {
    const { behind, writes, endTurn, finish } = fallBehind();
    const before = writes();
    const recipients = behind.filter((_, index) => index % 100 === 99);
    for (const device of recipients) device[method](packet);
    endTurn();
    await untilTrue(() => recipients.every(({ sink }) => sink.writes.length > 0));
    expect(writes() - before).toBeLessThan(behind.length / 10);
    await finish();
    expect(new Set(recipients.map(({ sink }) => `${Buffer.concat(sink.writes)}`))).toEqual(
      new Set([`${ACKNOWLEDGEMENT}${packet}`]),
    );
  });
});

describe('a lasting fan-out that arrives faster than the hub writes it', () => {
  /** A turn has time for 128 writes. */
  function createHub() {
    const { buffers, queue, endTurn } = createQueue();
    let [turn, writes] = [0, 0];
    useWorkClock(() => writes / 16);
    const createClients = (length: number) => {
      const waitingSince = new Map<Output, number>();
      let [longestWait, ownWrites] = [0, 0];
      const outputs = Array.from({ length }, () => {
        const sink = new FakeSink();
        const output = new Output(sink, buffers, queue);
        sink.write = () => {
          writes++;
          ownWrites++;
          longestWait = Math.max(longestWait, turn - waitingSince.get(output));
          waitingSince.delete(output);
          return true;
        };
        return output;
      });
      const send = (recipients: Output[], packet: Buffer) => {
        for (const output of recipients) {
          if (!waitingSince.has(output)) waitingSince.set(output, turn);
          output.write(packet);
        }
      };
      return {
        outputs,
        send,
        served: () => outputs.filter((output) => !waitingSince.has(output)),
        writes: () => ownWrites,
        longestWait: () => Math.max(longestWait, turn - Math.min(...waitingSince.values())),
      };
    };
    const run = async (onTurn: (turn: number, message: Buffer) => void) => {
      for (; turn < 800; turn++) {
        onTurn(turn, Buffer.alloc(20 + ((turn * 37) % 400), 0x30));
        endTurn();
        await turns(1);
      }
      expect(writes).toBeGreaterThan(100 * turn);
    };
    return { createClients, run };
  }

  it.each([
    { perTurn: 20, turnsMax: 2 },
    { perTurn: 40, turnsMax: 2 * 12 },
  ])(
    'delays $perTurn acknowledgements per turn by at most $turnsMax turns',
    async ({ perTurn, turnsMax }) => {
      const { createClients, run } = createHub();
      const [subscribers, publishers] = [createClients(1000), createClients(1000)];
      await run((turn, message) => {
        if (turn % 4 === 0) subscribers.send(subscribers.outputs, message);
        const first = (turn * perTurn) % 1000;
        publishers.send(publishers.outputs.slice(first, first + perTurn), ACKNOWLEDGEMENT);
      });
      expect(publishers.longestWait()).toBeLessThanOrEqual(turnsMax);
      const turnsPerRound = Math.ceil(1000 / (128 - perTurn));
      expect(subscribers.longestWait()).toBeLessThanOrEqual(3 * turnsPerRound);
    },
  );

  it.each([
    { publisherCount: 4000, subscriberCount: 1000, share: 0.8 },
    { publisherCount: 4000, subscriberCount: 100, share: 0.83 },
    { publisherCount: 1000, subscriberCount: 1000, share: 0.5 },
    { publisherCount: 200, subscriberCount: 2000, share: 0.17 },
  ])(
    'leaves $share of the writes to $publisherCount publishers that await each PUBACK, beside $subscriberCount subscribers',
    async ({ publisherCount, subscriberCount, share }) => {
      const { createClients, run } = createHub();
      const [subscribers, publishers] = [createClients(subscriberCount), createClients(publisherCount)];
      await run((_, message) => {
        subscribers.send(subscribers.served(), message);
        publishers.send(publishers.served(), ACKNOWLEDGEMENT);
      });
      expect(publishers.writes() / (publishers.writes() + subscribers.writes())).toBeCloseTo(share, 1);
    },
  );
});
