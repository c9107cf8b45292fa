import { expect, test } from 'vitest';
import { LogWriter } from '../../../src/logging/log-writer.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';

/** A device that takes at most 64 KiB at a time, and is stalled until `thaw`. */
function stalled(kind: 'file' | 'pipe') {
  const device = { text: '', errorCode: kind === 'pipe' ? 'EAGAIN' : undefined };
  let resume = (): void => {};
  const thawed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  const writeNow = (bytes: Buffer): number => {
    if (device.errorCode) throw Object.assign(new Error('failed'), { code: device.errorCode });
    device.text += bytes.subarray(0, 65_536);
    return Math.min(bytes.length, 65_536);
  };
  const findThread =
    kind === 'file' ? async () => (bytes: Buffer) => thawed.then(() => writeNow(bytes)) : undefined;
  const writer = new LogWriter({ isTTY: false, writeNow, findThread });
  writer.onDropped = (count) => writer.write(`dropped ${count}\n`);
  const thaw = (): void => {
    device.errorCode = undefined;
    resume();
  };
  return { device, writer, thaw };
}

test.each(['file', 'pipe'] as const)(
  'keeps the newest lines for a stalled %s, and counts the others',
  async (kind) => {
    const { device, writer, thaw } = stalled(kind);
    for (let line = 0; line < 10_000; line++) writer.write(`${String(line).padStart(999)}\n`);
    await nextTurn();
    expect(device.text).toBe('');
    thaw();
    await writer.drained();
    const lines = device.text.trim().split('\n');
    expect(lines.pop()).toBe(`dropped ${10_000 - lines.length}`);
    expect(lines.length).toBeLessThan(2200);
    expect(lines.slice(-1000).map(Number)).toEqual(Array.from({ length: 1000 }, (_, index) => 9000 + index));
  },
);

test('writes the last lines at exit, even if a background write hangs', async () => {
  const { device, writer } = stalled('file');
  writer.write('in flight\n');
  await nextTurn();
  writer.write('crashed\n');
  writer.finish();
  expect(device.text).toBe('crashed\n');
});

test('writes the lines that still wait for a thread at exit', () => {
  const { device, writer } = stalled('file');
  for (const line of ['a\n', 'b\n']) writer.write(line);
  writer.finish();
  expect(device.text).toBe('a\nb\n');
});

test('writes to a working pipe at once', () => {
  const { device, writer, thaw } = stalled('pipe');
  thaw();
  for (const line of ['a\n', 'b\n']) writer.write(line);
  expect(device.text).toBe('a\nb\n');
});

test('continues after a full disk', async () => {
  const { device, writer, thaw } = stalled('file');
  thaw();
  device.errorCode = 'ENOSPC';
  writer.write('lost\n');
  await writer.drained();
  thaw();
  writer.write('kept\n');
  await writer.drained();
  expect(device.text).toBe('kept\ndropped 1\n');
});
