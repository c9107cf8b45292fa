// No command exits 0 before its work is confirmed.
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { AdminFixture } from '../admin/admin-fixture.ts';
import { openHub, runCommand } from './run-command.ts';

let hub: AdminFixture;
beforeAll(async () => {
  hub = await openHub();
});
afterAll(() => hub.close());

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** One line; then calls `action` and stays open. */
async function* lineThen(action: () => void): AsyncGenerator<Buffer> {
  yield Buffer.from('first\n');
  action();
  await new Promise(() => undefined);
}

const failure = (exitCode: number, message: RegExp) => ({ exitCode, err: expect.stringMatching(message) });

it.each([0, 1, 2])('pub at QoS %i fails for a message above the packet limit', async (qos) => {
  expect(await runCommand(hub, `pub big -q ${qos}`, Buffer.alloc(2_000_000))).toMatchObject(
    failure(1, /2000000 bytes.*max_packet_size/),
  );
});

it.each([0, 1, 2])('pub at QoS %i fails when the connection closes after PUBLISH', async (qos) => {
  const connack = Buffer.from([0x20, 3, 0, 0, 0]);
  const address = await listen(
    createServer((socket) =>
      socket.once('data', () => socket.once('data', () => socket.end()).write(connack)),
    ),
  );
  expect(await runCommand(hub, `pub a -m x -q ${qos} --url ${address}`)).toMatchObject(
    failure(3, /connection was lost/),
  );
});

it.each(['pub a -m x -q 1', 'sub a', 'bench mqtt'])(
  '%s fails when the server closes before CONNACK',
  async (command) => {
    const address = await listen(createServer((socket) => socket.once('data', () => socket.end())));
    expect(await runCommand(hub, `${command} --url ${address}`)).toMatchObject(failure(3, /MQTT listener/));
  },
);

it.each([1, 2])('pub at QoS %i reports why the hub refused a message', async (qos) => {
  await runCommand(hub, `topics create small${qos} -c max.message.bytes=1KiB`);
  expect(await runCommand(hub, `pub small${qos} -q ${qos}`, Buffer.alloc(2000))).toMatchObject(
    failure(1, /Quota exceeded: .+/),
  );
});

it.each([1, 2])('pub --lines at QoS %i stores more lines than its window in order', async (qos) => {
  const lines = Array.from({ length: 2500 }, (_none, index) => `${index}\n`).join('');
  expect(await runCommand(hub, `pub ordered${qos} -l -q ${qos}`, lines)).toMatchObject({ exitCode: 0 });
  expect((await runCommand(hub, `consume ordered${qos} --format %v`)).out).toBe(lines);
});

const numberedLines = (count: number, bad: readonly number[], badLine: string): string[] =>
  Array.from({ length: count }, (_none, index) => (bad.includes(index + 1) ? badLine : `${index + 1}`));

it.each([
  [1, 600, 2000],
  [2, 600, 2000],
  [1, 5000, 2000],
  [1, 600, 2_000_000],
])(
  'pub --lines at QoS %i names the refused of %i lines (%i bytes), and resumes exactly',
  async (qos, count, bytes) => {
    const topic = `narrow-${qos}-${count}-${bytes}`;
    await runCommand(hub, `topics create ${topic} -c max.message.bytes=1KiB`);
    const lines = numberedLines(count, [100, 300], 'x'.repeat(bytes));
    const refused: number[] = [];
    for (let skipped = 0; skipped < count;) {
      const { exitCode, err } = await runCommand(
        hub,
        `pub ${topic} -l -q ${qos}`,
        `${lines.slice(skipped).join('\n')}\n`,
      );
      if (exitCode === 0) break;
      expect([exitCode, err.includes('may have been')]).toEqual([1, false]);
      for (const [, line] of err.matchAll(/^Line (\d+) was refused: .+/gm))
        refused.push(skipped + Number(line));
      const resumeAt = Number(/Resume at line (\d+)\./.exec(err)![1]);
      expect(resumeAt).toBeLessThanOrEqual(1300);
      skipped += resumeAt - 1;
    }
    expect(refused).toEqual([100, 300]);
    const stored = (await runCommand(hub, `consume ${topic} --format %v`)).out;
    expect(stored.trim().split('\n')).toEqual(lines.filter((line) => line.length < bytes));
  },
);

it('pub --lines names the lines that a lost connection leaves uncertain', async () => {
  const [connack, puback] = [Buffer.from([0x20, 3, 0, 0, 0]), Buffer.from([0x40, 2])];
  // The packet ID follows the fixed header and the topic "a".
  const answerFirst = (socket: Socket) => (data: Buffer) =>
    socket.end(Buffer.concat([puback, data.subarray(5, 7)]));
  const address = await listen(
    createServer((socket) =>
      socket.once('data', () => socket.once('data', answerFirst(socket)).write(connack)),
    ),
  );
  expect(await runCommand(hub, `pub a -l -q 1 --url ${address}`, 'a\nb\nc\n')).toMatchObject(
    failure(
      3,
      /lost\nLines acknowledged: 1\.\nLines 2 to 3 .* may have been stored\.\nResume at line 2\.\n$/,
    ),
  );
});

it('pub --lines fails when the hub stops while the input is open', async () => {
  const stopping = await openHub();
  let stopped: Promise<void> | undefined;
  const input = lineThen(() => {
    stopped = stopping.close();
  });
  const result = await runCommand(stopping, 'pub a -l -q 1', '', { input });
  await stopped;
  expect(result).toMatchObject(failure(1, /disconnected.*\nLines acknowledged: 1\./));
});

it('pub --lines fails when it is interrupted', async () => {
  const controller = new AbortController();
  const overrides = { input: lineThen(() => controller.abort()), interrupted: controller.signal };
  expect(await runCommand(hub, 'pub a -l -q 1', '', overrides)).toMatchObject(failure(1, /interrupted/));
});

it('consume --follow fails when the hub ends the stream', async () => {
  await runCommand(hub, 'produce doomed', 'a\n');
  const outMuch = async () => (await runCommand(hub, 'topics delete doomed')).exitCode === 0;
  expect(await runCommand(hub, 'consume doomed --follow -c 2', '', { write: outMuch })).toMatchObject(
    failure(1, /deleted/),
  );
});

it('consume --group does not commit records that may not have been written', async () => {
  await runCommand(hub, 'produce queue -p 0', 'a\nb\n');
  expect(await runCommand(hub, 'consume queue -g g', '', { write: async () => false })).toMatchObject(
    failure(1, /not committed/),
  );
  expect((await runCommand(hub, 'consume queue -g g --format %v')).out).toBe('a\nb\n');
});

it.each([
  ['topics delete a', '', 3],
  ['topics create a -o json', '', 3],
  ['health', '<html>', 3],
  ['consume a --follow', '<html>', 3],
  ['produce a', '{"records":[]}', 1],
])('%s fails when another web server answers 200 with %j', async (command, body, exitCode) => {
  const address = await listen(createHttpServer((_request, response) => response.end(body)));
  expect(await runCommand(hub, `${command} --admin ${address}`, 'x\n')).toMatchObject({ exitCode, out: '' });
});
