// The protections that must spare a device that reads 2 kB a second.
import { randomBytes } from 'node:crypto';
import { Writable } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RECIPIENT_BYTES } from '../../../../../protocols/mqtt/copy-bytes.ts';
import { KeepAlive, KeepAliveChecks } from '../../../../../protocols/mqtt/keep-alive.ts';
import { ConnectionBuffers } from '../../../../../protocols/mqtt/wire/limits/connection-buffers.ts';
import { InputBudget } from '../../../../../protocols/mqtt/wire/limits/input-budget.ts';
import { OutputBudget, STALLED_OUTPUT_MS } from '../../../../../protocols/mqtt/wire/limits/output-budget.ts';
import { FlushQueue, Output, OutputBuffers } from '../../../../../protocols/mqtt/wire/output/output.ts';
import { sliceWrites } from '../../../../../protocols/net/sliced-writes.ts';
import { SOCKET_MEMORY } from '../../../../../protocols/net/socket-memory.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import { TestClock } from '../../../../helpers/clocks.ts';

const IMAGE_BYTES = 1_000_000;
const SEGMENT_BYTES = 1000;
const STEP_MS = 5000;

/** Like Linux, it accepts more output only when a third of its buffer is free. */
class Kernel extends Writable {
  queuedBytes = 0;
  receivedBytes = 0;
  readonly #bufferBytes: number;
  #onRoom: (() => void) | undefined;

  constructor(bufferBytes: number) {
    super();
    this.#bufferBytes = bufferBytes;
    sliceWrites(this, { nextSlice: (_buffers, _offset, bytes) => Math.min(bytes, 64 * 1024) });
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this._writev([{ chunk }], done);
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const accept = () => {
      for (const { chunk } of chunks) this.queuedBytes += chunk.length;
      done();
    };
    if (this.queuedBytes < this.#bufferBytes) accept();
    else this.#onRoom = accept;
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#onRoom?.();
    done(error);
  }

  transmit(bytes: number): void {
    for (let sentBytes = 0; sentBytes < bytes; sentBytes += SEGMENT_BYTES)
      this.#transmitSegment(SEGMENT_BYTES);
  }

  #transmitSegment(bytes: number): void {
    this.receivedBytes += Math.min(bytes, this.queuedBytes);
    this.queuedBytes = Math.max(0, this.queuedBytes - bytes);
    if (this.queuedBytes > (2 / 3) * this.#bufferBytes) return;
    const onRoom = this.#onRoom;
    this.#onRoom = undefined;
    onRoom?.();
  }
}

function fleet(budgetBytes: number, { bufferBytes = 64 * 1024, showsQueues = true } = {}) {
  const clock = new TestClock();
  const budget = new OutputBudget(clock, budgetBytes);
  const [buffers, queue] = [new OutputBuffers(), new FlushQueue(() => undefined)];
  const links: { kernel: Kernel; bytesPerSecond: number }[] = [];
  const queues = () =>
    new WeakMap(showsQueues ? links.map(({ kernel }) => [kernel, kernel.queuedBytes]) : []);
  const spy = vi.spyOn(SOCKET_MEMORY, 'sendQueues').mockImplementation(queues);
  onTestFinished(() => spy.mockRestore());

  /** Connects a device, and sends it its own copy of the payload as soon as there is room. */
  function send(clientId: string, image: Buffer, bytesPerSecond: number) {
    const kernel = new Kernel(bufferBytes);
    const output = new Output(kernel, buffers, queue);
    const payload = Buffer.from(image);
    const onDrain = () => {
      const saving = output.savingFor({ payload, payloadStart: 0, payloadEnd: payload.length });
      if (!held.mayHoldOutput(payload.length - saving)) return;
      output.writeReference(payload);
      output.flush();
    };
    const session = { clientId, owner: clientId, heldOutputBytes: () => output.pendingBytes };
    const connection = { session, output, onDrain, evict: () => void kernel.destroy() };
    const held = new ConnectionBuffers(connection, { input: new InputBudget(0), output: budget });
    links.push({ kernel, bytesPerSecond });
    onDrain();
    return { kernel, output };
  }

  async function advance(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += STEP_MS) {
      for (const { kernel, bytesPerSecond } of links) kernel.transmit((bytesPerSecond * STEP_MS) / 1000);
      await nextTurn();
      clock.advance(STEP_MS);
    }
    await nextTurn();
  }
  return { clock, budget, send, advance };
}

const image = () => randomBytes(IMAGE_BYTES);

describe('the output budget', () => {
  it.each([
    ['its slices', { showsQueues: false }],
    ["the kernel's large buffer", { bufferBytes: 600_000 }],
  ])(
    'spares a slow reader by the progress of %s, and evicts a client that reads nothing',
    async (_name, kernel) => {
      const { budget, send, advance } = fleet(2_400_000, kernel);
      const slow = send('slow', image(), 2000);
      send('stalled', image(), 0);
      const waiting = ['a', 'b'].map((name) => send(name, image(), 2000));
      await advance(STALLED_OUTPUT_MS - STEP_MS);
      expect(budget.stalled.recent()).toEqual([]);
      await advance(510_000 - STALLED_OUTPUT_MS);
      expect(budget.stalled.recent()).toEqual(['stalled']);
      expect(slow.kernel.receivedBytes).toBe(IMAGE_BYTES);
      expect(waiting[0]!.kernel.receivedBytes).toBeGreaterThan(IMAGE_BYTES / 2);
    },
  );

  it('charges a broadcast once, also after its first recipient has finished', async () => {
    const { budget, send, advance } = fleet(4_000_000);
    const broadcast = image();
    const devices = Array.from({ length: 20 }, (_, index) =>
      send(`${index}`, broadcast, index ? 20_000 : 100_000),
    );
    await advance(25_000);
    expect(devices[0]!.kernel.receivedBytes).toBe(IMAGE_BYTES);
    expect((budget.usedBytes - IMAGE_BYTES) / RECIPIENT_BYTES).toBeCloseTo(18, 1);
    await advance(45_000);
    expect(devices.map(({ kernel }) => kernel.receivedBytes)).toEqual(Array(20).fill(IMAGE_BYTES));
    expect([budget.usedBytes, ...devices.map(({ output }) => output.borrowedBytes)]).toEqual(
      Array(21).fill(0),
    );
  });

  it('evicts the recipients of a broadcast that read nothing, although none waits', async () => {
    const { budget, send, advance } = fleet(4_000_000);
    const broadcast = image();
    for (const name of 'abcde') send(name, broadcast, 0);
    send('slow', broadcast, 2000);
    await advance(STALLED_OUTPUT_MS + 3 * STEP_MS);
    expect(budget.stalled.recent().sort()).toEqual([...'abcde']);
  });

  it('does not share payloads that differ in one byte', () => {
    const { send } = fleet(4_000_000);
    const first = image();
    const second = Buffer.from(first);
    second[7]! ^= 1;
    expect([first, first, second].map((bytes) => send('', bytes, 0).output.borrowedBytes > 0)).toEqual([
      false,
      true,
      false,
    ]);
  });
});

describe('the keep alive', () => {
  it.each([
    ['spares a silent client until it has received its image', IMAGE_BYTES, 2000, 550],
    ['gives a client that dies in a download one more timeout', IMAGE_BYTES, 0, 50],
    ['is not extended by a small message', 20_000, 0, 25],
    ['is not extended by an image that has arrived', IMAGE_BYTES, 1e6, 25],
  ])('%s', async (_name, bytes, bytesPerSecond, seconds) => {
    const { clock, send, advance } = fleet(4_000_000, { bufferBytes: 4_000_000 });
    const { output } = send('pump-7', randomBytes(bytes), bytesPerSecond);
    const onKeepAliveTimeout = vi.fn();
    new KeepAlive(new KeepAliveChecks(clock), 25_000, {
      output,
      isReading: () => true,
      pollInput: async () => {},
      onKeepAliveTimeout,
    });
    await advance(seconds * 1000 - 25_000 - STEP_MS);
    expect(onKeepAliveTimeout).not.toHaveBeenCalled();
    await advance(25_000 + STEP_MS);
    expect(onKeepAliveTimeout).toHaveBeenCalledOnce();
  });
});
