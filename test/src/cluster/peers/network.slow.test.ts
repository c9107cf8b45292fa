// Framing, the handshake, channels and requests, on the in-memory network.
import { assert, expect, test, vi } from 'vitest';
import { CHANNEL_LIMITS, type Frame, FrameCodec } from '../../../../src/cluster/peers/frames.ts';
import { VERSIONS } from '../../../../src/cluster/peers/hello.ts';
import { FastForwardClock } from '../../../helpers/clocks.ts';
import { seededRandom } from '../../../helpers/faulty-file-system.ts';
import { MemoryNetwork } from '../../../helpers/memory-network.ts';
import { peerGroup } from './peer-fixture.ts';

async function twoNodes() {
  const clock = new FastForwardClock();
  const links = new MemoryNetwork({ clock, random: seededRandom(1) });
  const group = peerGroup(clock);
  const [one, two] = [await group.start(1, links.transport(1)), await group.start(2, links.transport(2))];
  return { ...group, clock, links, one, two };
}

const frame = (message: unknown, ...payload: Buffer[]) =>
  Buffer.concat(new FrameCodec().encode(message, payload));
const hex = (text: string) => Buffer.from(text.replaceAll(' ', ''), 'hex');
const hello = (fields = {}) =>
  frame({
    clusterId: 'ours',
    nodeId: 3,
    brokerEpoch: 1,
    versions: VERSIONS,
    recipientId: 2,
    service: 'requests',
    ...fields,
  });

test('frames have the documented layout and decode at any chunk size', () => {
  const bytes = Buffer.concat([frame({ a: 1 }, hex('aa'), hex('bb')), frame(null)]);
  expect(bytes).toEqual(hex('00000004 00000002 81a16101 aabb 00000001 00000000 c0'));
  for (let size = 1; size <= bytes.length; size++) {
    const codec = new FrameCodec();
    const frames: Frame[] = [];
    for (let at = 0; at < bytes.length; at += size) {
      codec.push(bytes.subarray(at, at + size));
      for (let next = codec.next(CHANNEL_LIMITS); next; next = codec.next(CHANNEL_LIMITS))
        frames.push({ ...next, payload: Buffer.from(next.payload) });
    }
    expect(frames).toEqual([
      { message: { a: 1 }, payload: hex('aabb') },
      { message: null, payload: hex('') },
    ]);
  }
});

test('a decoded message is unaffected by later input and by reuse of the chunk', () => {
  const codec = new FrameCodec();
  const decode = (message: unknown) => {
    const chunk = frame(message);
    codec.push(chunk);
    chunk.fill(0);
    return codec.next(CHANNEL_LIMITS)!.message;
  };
  expect([hex('aabb'), hex('ccdd')].map(decode)).toEqual([hex('aabb'), hex('ccdd')]);
});

// A buffer that several frames share would reach the old generation, where only a full collection frees it.
test('a large encoded message has its own buffer, and is unaffected by later messages', () => {
  const codec = new FrameCodec();
  const messages = [1, 2, 3].map((byte) => Buffer.alloc(64_000, byte));
  const heads = messages.map((message) => codec.encode(message)[0]!);
  expect(heads.map((head) => head.buffer.byteLength)).toEqual(heads.map((head) => head.length));
  codec.push(Buffer.concat(heads));
  for (const message of messages)
    expect(message.equals(codec.next(CHANNEL_LIMITS)!.message as Buffer)).toBe(true);
});

test('the input buffer is reused for ordinary frames and freed after a very large one', () => {
  const codec = new FrameCodec();
  const receive = (bytes: number) => {
    codec.push(frame(null, Buffer.alloc(bytes)));
    return codec.next(CHANNEL_LIMITS)!.payload.buffer;
  };
  expect(new Set([2 ** 20, 2 ** 20].map(receive)).size).toBe(1);
  codec.push(Buffer.concat([frame(1, Buffer.alloc(2 ** 23)), frame(2, hex('aa'))]));
  expect(codec.next(CHANNEL_LIMITS)!.payload.length).toBe(2 ** 23);
  const next = codec.next(CHANNEL_LIMITS)!;
  expect(next).toEqual({ message: 2, payload: hex('aa') });
  expect(next.payload.buffer.byteLength).toBeLessThan(100);
});

test("remote and local requests carry their values and the caller's identity, and start in order", async () => {
  const { one, two } = await twoNodes();
  const request = { bytes: hex('00ff'), offset: 2 ** 53 - 1, list: [null, undefined, 'ü'] };
  for (const nodeId of [1, 2]) {
    const reply = { request, from: { nodeId: 1, brokerEpoch: 10 } };
    expect(await one.request(nodeId, 'echo', request, 1000)).toEqual({ reply });
  }
  const started: unknown[] = [];
  one.handle('record', (value) => started.push(value));
  await Promise.all([1, 2, 3].map((value) => two.request(1, 'record', value, 1000)));
  expect(started).toEqual([1, 2, 3]);
});

test('requests report why they failed, and a timeout does not disturb other requests', async () => {
  const { one, two, clock, links } = await twoNodes();
  two.handle('slow', () => clock.elapse(5000));
  two.handle('broken', () => Promise.reject(new Error('no')));
  const results = await Promise.all([
    one.request(2, 'slow', 0, 100),
    one.request(2, 'slow', 0, 9000),
    one.request(2, 'broken', 0, 100),
    one.request(2, 'missing', 0, 100),
    one.request(9, 'echo', 0, 100),
  ]);
  expect(results.map(({ failed }) => failed)).toEqual([
    'timeout',
    undefined,
    'handler',
    'unknown-method',
    'unreachable',
  ]);
  links.block(2, 1);
  const blocked = await Promise.all([one.request(2, 'echo', 0, 100), one.request(2, 'echo', 0, 60_000)]);
  expect(blocked.map(({ failed }) => failed)).toEqual(['timeout', 'unreachable']);
  links.heal();
  expect(await one.request(2, 'echo', 0, 100)).toHaveProperty('reply');
});

test('a channel keeps early messages, and closes when a broker epoch changes', async () => {
  const { one, two, clock } = await twoNodes();
  two.accept('greeting', (accepted) => accepted.send('early'));
  const channel = await one.connect(2, 'greeting');
  assert(!('failed' in channel));
  const [onMessage, onClose, onSent] = [vi.fn(), vi.fn(), vi.fn()];
  await clock.elapse(10);
  channel.listen(onMessage, onClose);
  two.setBrokerEpoch(21);
  await clock.elapse(10);
  channel.send('late', [], onSent);
  expect(await one.connect(2, 'echo')).toMatchObject({ peer: { nodeId: 2, brokerEpoch: 21 } });
  expect([onMessage, onClose, onSent].map(({ mock }) => mock.calls.length)).toEqual([1, 1, 1]);
});

test('a request made under an old broker epoch is never sent', async () => {
  const { one } = await twoNodes();
  const result = one.request(2, 'echo', 0, 1000);
  one.setBrokerEpoch(11);
  expect(await result).toMatchObject({ failed: 'unreachable' });
});

test('connect distinguishes a foreign cluster from an unregistered, dead or silent node', async () => {
  const { one, two, links, start } = await twoNodes();
  const foreign = await start(3, links.transport(3), 'theirs');
  two.setBrokerEpoch(undefined);
  expect(await foreign.connect(2, 'echo')).toEqual({
    failed: 'rejected',
    message: 'cannot connect to node 2 at memory:2: node 3 has cluster ID theirs, but node 2 has ours',
  });
  expect(await one.connect(2, 'echo')).toMatchObject({ failed: 'unavailable' });
  links.crash(2);
  expect(await one.connect(2, 'echo')).toMatchObject({ failed: 'refused' });
  links.powerOff(2);
  expect(await one.connect(2, 'echo')).toMatchObject({ failed: 'timeout' });
});

test.each([
  ['is not from 1 to 1024', [Buffer.from('GET / HTTP/1.1\r\n')]],
  ['payload length 1 exceeds 0', [frame({}, hex('00'))]],
  ['not a valid Hello', [frame(null)]],
  ['not a valid Hello', [hello({ nodeId: 'x' })]],
  ['versions 7 to 8', [hello({ versions: { min: 7, max: 8 } })]],
  ['address of node 5 leads to node 2', [hello({ recipientId: 5 })]],
  ['message length 0', [hello(), hex('00000000 00000000')]],
  ['payload length 4294967295', [hello(), hex('00000001 ffffffff')]],
  ['not valid MessagePack', [hello(), hex('00000005 00000000 ddffffffff')]],
  ['not valid MessagePack', [hello(), hex('00000002 00000000 0101')]],
  ['malformed request', [hello(), frame({})]],
])('malformed input closes only its connection and logs "%s"', async (reason, chunks) => {
  const { one, two, links, logged } = await twoNodes();
  const handler = vi.fn();
  two.handle('change', handler);
  const socket = await links.transport(3).connect(two.address, 1000);
  assert(!('failed' in socket));
  socket.write([...chunks, frame([1, 'change', 0])], () => {});
  await new Promise<void>((resolve) => socket.listen(() => {}, resolve));
  expect(logged).toEqual([expect.stringContaining(reason)]);
  expect(await one.request(2, 'echo', 0, 1000)).toHaveProperty('reply');
  expect(handler).not.toHaveBeenCalled();
});
