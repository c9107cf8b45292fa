// Where the slices of an MQTT connection end, and with them its TLS records.
import { Writable } from 'node:stream';
import mqttPacket from 'mqtt-packet';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { PROMPT_WRITES_MIN, SEPARATE_WRITES } from '../../protocols/net/last-packet-delay.ts';
import { EARLY_ENDS_MAX, EARLY_ENDS_PER_SECOND, PacketSlicer } from '../../protocols/net/packet-slices.ts';
import { sliceWrites, writtenPartOf } from '../../protocols/net/sliced-writes.ts';
import { SOCKET_MEMORY } from '../../protocols/net/socket-memory.ts';
import { holdTimersOf } from '../helpers/held-timers.ts';
import { testRandom } from '../helpers/test-random.ts';

const KIB = 1024;

const packetOf = (payloadBytes: number): Buffer =>
  mqttPacket.generate({
    cmd: 'publish',
    topic: 'commands/pump-7/x',
    payload: Buffer.alloc(payloadBytes, 0xff),
  });

beforeEach(() => void vi.spyOn(SEPARATE_WRITES, 'take').mockReturnValue(0));
afterEach(() => void vi.restoreAllMocks());

/** A TLS socket that keeps its writes. */
class Transport extends Writable {
  readonly slices: Buffer[] = [];
  protocol = 'TLSv1.2';
  onSlice = (done: () => void) => done();

  getProtocol(): string {
    return this.protocol;
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.slices.push(chunk);
    this.onSlice(done);
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    this.slices.push(Buffer.concat(chunks.map(({ chunk }) => chunk)));
    this.onSlice(done);
  }

  override _final(done: () => void): void {
    done();
  }

  /** Writes the buffers together, and returns their slices. */
  async send(...buffers: Buffer[]): Promise<Buffer[]> {
    this.cork();
    const writes = buffers.map((buffer) => new Promise((resolve) => this.write(buffer, resolve)));
    this.uncork();
    await Promise.all(writes);
    return this.slices.splice(0);
  }
}

function open(recordBytes = KIB, protocol = 'TLSv1.2'): Transport {
  const transport = Object.assign(new Transport(), { protocol });
  sliceWrites(transport, new PacketSlicer(transport, 8 * KIB, recordBytes));
  onTestFinished(() => void transport.destroy());
  return transport;
}

/** Returns the packets that a record cuts although they fit in one, or cuts within their topic. */
function wronglyCut(packets: readonly Buffer[], slices: readonly Buffer[], recordBytes: number): number[] {
  const recordEnds: number[] = [];
  let position = 0;
  for (const { length } of slices) {
    for (let at = recordBytes; at < length; at += recordBytes) recordEnds.push(position + at);
    position += length;
    recordEnds.push(position);
  }
  let start = 0;
  let record = 0;
  return packets.flatMap(({ length }, index) => {
    while (recordEnds[record]! <= start) record++;
    const uncutBytes = recordEnds[record]! - start;
    start += length;
    return uncutBytes < (length <= recordBytes ? length : 24) ? index : [];
  });
}

test.each([512, 1000, KIB, 16 * KIB])(
  'a record of %i bytes cuts only larger packets',
  async (recordBytes) => {
    const random = testRandom();
    const transport = open(recordBytes);
    const packets = Array.from({ length: 600 }, () =>
      packetOf(random.below(random.pick([60, 1200, 1200, 40_000]))),
    );
    // The payload of a large packet has its own buffer, which can belong to the next write.
    const buffers = packets.flatMap((packet) =>
      packet.length > 32 * KIB ? [packet.subarray(0, 24), packet.subarray(24)] : packet,
    );
    const slices: Buffer[] = [];
    while (buffers.length > 0) {
      const merged = Buffer.concat(buffers.splice(0, random.below(10)));
      slices.push(...(await transport.send(merged, ...buffers.splice(0, random.below(4)))));
    }
    expect(Buffer.concat(slices).equals(Buffer.concat(packets))).toBe(true);
    expect(wronglyCut(packets, slices, recordBytes)).toEqual([]);
  },
);

test.each(['TLSv1.2', 'TLSv1.3'])(
  'the last record of a write holds only one packet (%s)',
  async (protocol) => {
    const random = testRandom();
    const transport = open(KIB, protocol);
    for (let round = 0; round < 100; round++) {
      const packets = Array.from({ length: 1 + random.below(40) }, () =>
        packetOf(random.below(random.pick([60, 60, 1200, 10_000]))),
      );
      const slices = await transport.send(Buffer.concat(packets));
      expect(Buffer.concat(slices).equals(Buffer.concat(packets))).toBe(true);
      expect(slices.at(-1)!.length % KIB || KIB).toBeLessThanOrEqual(packets.at(-1)!.length);
    }
  },
);

test('the last packet needs no record of its own if another write is waiting', async () => {
  const transport = open();
  const pending: (() => void)[] = [];
  transport.onSlice = (done) => void pending.push(done);
  const packet = packetOf(10);
  transport.write(Buffer.concat([packetOf(1000), packet, packet]));
  transport.write(packet);
  while (pending.length > 0) pending.shift()!();
  expect(transport.slices.map(({ length }) => length)).toEqual([1022, 2 * packet.length, packet.length]);
});

test('an image goes out in small slices, and only a connection with far more output gets large ones', async () => {
  const transport = open();
  const largest = async () => Math.max(...(await transport.send(packetOf(1e6))).map(({ length }) => length));
  expect([await largest(), await largest(), await largest()]).toEqual([8 * KIB, 8 * KIB, 256 * KIB]);
});

test('each slice that the transport takes counts as written', async () => {
  const transport = open();
  const pending: (() => void)[] = [];
  transport.onSlice = (done) => void pending.push(done);
  transport.write(packetOf(20_000));
  const unwritten = [0, 1, 2].map(() => {
    pending.shift()!();
    return transport.writableLength - writtenPartOf(transport);
  });
  expect(unwritten).toEqual([20_023 - 8 * KIB, 20_023 - 16 * KIB, 0]);
});

test('only its own flood gives a connection with TLS 1.3 records that cut packets', async () => {
  const frozen = vi.spyOn(performance, 'now').mockReturnValue(0);
  onTestFinished(() => frozen.mockRestore());
  const cutCount = async (transport: Transport, count: number) => {
    const packets: Buffer[] = Array(count).fill(packetOf(600));
    return wronglyCut(packets, await transport.send(Buffer.concat(packets)), KIB).length;
  };
  expect(await cutCount(open(KIB, 'TLSv1.2'), 11_000)).toBe(0);
  expect(await cutCount(open(KIB, 'TLSv1.3'), 2 * EARLY_ENDS_MAX)).toBeGreaterThan(0);

  const device = open(KIB, 'TLSv1.3');
  expect(await cutCount(device, EARLY_ENDS_MAX)).toBe(0);
  for (let second = 1; second <= 50; second++) {
    frozen.mockReturnValue(1000 * second);
    expect(await cutCount(device, EARLY_ENDS_PER_SECOND)).toBe(0);
  }
});

test('an image that has begun waits while socket memory is short, and a small burst does not', async () => {
  const [image, settings] = [open(), open()];
  onTestFinished(() => {
    SOCKET_MEMORY.check = undefined;
    SOCKET_MEMORY.isOutputPaused = false;
  });
  SOCKET_MEMORY.check = () => {
    SOCKET_MEMORY.isOutputPaused = true;
    return 0;
  };
  const sending = image.send(packetOf(1e6));
  await settings.send(Buffer.concat(Array(30).fill(packetOf(600))));
  expect(Buffer.concat(image.slices).length).toBe(32 * KIB);

  SOCKET_MEMORY.check = undefined;
  SOCKET_MEMORY.isOutputPaused = false;
  expect(Buffer.concat(await sending).equals(packetOf(1e6))).toBe(true);
});

describe('in a thread with many feeds', () => {
  const packet = packetOf(10);
  const burst = Buffer.concat([packet, packet, packet]);
  const counts = (slices: readonly Buffer[]) => slices.map(({ length }) => length / packet.length);
  let setTimeout: ReturnType<typeof holdTimersOf>;
  const pause = () => setTimeout.mock.lastCall[0]();

  beforeEach(() => {
    vi.mocked(SEPARATE_WRITES.take).mockReturnValue(1);
    setTimeout = holdTimersOf('protocols/net/last-packet-delay.ts');
  });

  /** Returns a transport whose last packet is delayed. */
  async function openFeed(): Promise<Transport> {
    const transport = open();
    for (let count = 0; count < PROMPT_WRITES_MIN; count++)
      expect(counts(await transport.send(burst))).toEqual([2, 1]);
    expect(counts(await transport.send(burst))).toEqual([2]);
    return transport;
  }

  test('a feed takes one slice for each write, and its last packet follows at a pause', async () => {
    const transport = await openFeed();
    expect(counts(await transport.send(burst))).toEqual([3]);
    expect(await transport.send(Buffer.alloc(0))).toEqual([Buffer.alloc(0)]);
    pause();
    expect(transport.slices).toEqual([packet]);
  });

  test('the delayed packet waits a few milliseconds, so reports that are 50 ms apart are never delayed', async () => {
    const transport = await openFeed();
    expect(setTimeout.mock.calls[0][1]).toBeLessThanOrEqual(5);
    for (let count = 0; count < 100; count++) {
      pause();
      transport.slices.length = 0;
      expect(counts(await transport.send(Buffer.concat([packet, packet])))).toEqual([1, 1]);
    }
  });

  test('the end of the stream sends the delayed packet', async () => {
    const transport = await openFeed();
    await new Promise((resolve) => transport.end(resolve));
    pause();
    expect(transport.slices).toEqual([packet]);
  });

  test('a reply is not delayed, and follows the delayed packet', async () => {
    const reply = mqttPacket.generate({ cmd: 'pingresp' });
    expect(await (await openFeed()).send(reply)).toEqual([packet, reply]);
  });

  test('a client that waits for each whole burst is seldom delayed', async () => {
    const transport = open();
    let delays = 0;
    for (let count = 0; count < 1000; count++) {
      if ((await transport.send(burst)).length === 2) continue;
      delays++;
      pause();
      transport.slices.length = 0;
    }
    expect(delays).toBe(6);
  });

  test('every packet arrives in order, whenever the pauses come', async () => {
    const random = testRandom();
    const transport = await openFeed();
    const pending: (() => void)[] = [];
    transport.onSlice = (done) => void pending.push(done);
    const sent = [packet];
    for (let step = 0; step < 3000; step++) {
      const choice = random.below(100);
      if (choice === 0) pause();
      else if (choice < 5) transport.write(Buffer.alloc(0));
      else if (choice < 75) pending.shift()?.();
      else {
        const packets = Array.from({ length: 1 + random.below(4) }, () => packetOf(random.below(100)));
        sent.push(...packets);
        transport.write(Buffer.concat(packets));
      }
    }
    transport.onSlice = (done) => done();
    pending.shift()?.();
    await new Promise((resolve) => transport.write(Buffer.alloc(0), resolve));
    pause();
    expect(Buffer.concat(transport.slices).equals(Buffer.concat(sent))).toBe(true);
    expect(transport.slices.findLast(({ length }) => length > 0)).toEqual(sent.at(-1));
  });
});
