// What comes by the standard input, and an interrupt while it comes.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import type { Surroundings } from '../../../src/cli/terminal/cli-io.ts';
import { inputLines } from '../../../src/cli/terminal/input-lines.ts';
import { Progress } from '../../../src/cli/terminal/progress.ts';

type Input = Pick<Surroundings, 'input' | 'interrupted'>;

async function linesOf(given: Input): Promise<(readonly string[])[]> {
  const all: (readonly string[])[] = [];
  for await (const lines of inputLines({ ...given, err() {} }, 16)) all.push(lines.map(String));
  return all;
}

async function* pieces(...texts: string[]): AsyncGenerator<Uint8Array> {
  for (const text of texts) yield Buffer.from(text, 'latin1');
}

it.each([
  [['a\nb\n'], [['a', 'b']]],
  [['a\r\nb\r\n'], [['a', 'b']]],
  [
    ['a\r', '\nb'],
    [['a'], ['b']],
  ],
  [
    ['a', 'b\n\n', 'c\r'],
    [['ab', ''], ['c']],
  ],
  [['\xc3', '\xa4\n'], [['ä']]],
  [[], []],
])('%j → %j: a line ends with LF or CR LF, wherever the pieces do', async (texts, expected) => {
  expect(await linesOf({ input: pieces(...texts) })).toEqual(expected);
});

it.each([
  ['UTF-8', Buffer.from('\ufeffĊ😀\r\nü')],
  ['UTF-16LE', Buffer.from('\ufeffĊ😀\r\nü', 'utf16le')],
  ['UTF-16BE', Buffer.from('\ufeffĊ😀\r\nü', 'utf16le').swap16()],
])('reads %s with a byte order mark, one byte at a time', async (_name, bytes) => {
  expect(await linesOf({ input: pieces(...bytes.toString('latin1')) })).toEqual([['Ċ😀'], ['ü']]);
});

it.each([
  ['\xff\xfea\0b', /not valid UTF-16/],
  ['\xff\xfe\0\0a\0\0\0', /UTF-32/],
  [`a\n${'b'.repeat(17)}`, /line 2 is longer than the limit of 16B/],
])('rejects %j and names the problem', async (text, message) => {
  await expect(linesOf({ input: pieces(text) })).rejects.toThrow(message);
});

it('keeps a CR within a line', async () => {
  expect(await linesOf({ input: pieces('a\rb\r\r\n') })).toEqual([['a\rb\r']]);
});

it('an interrupt ends it while it waits', async () => {
  const controller = new AbortController();
  async function* endless(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('a\nbeg');
    queueMicrotask(() => controller.abort());
    await new Promise(() => undefined);
  }
  expect(await linesOf({ input: endless(), interrupted: controller.signal })).toEqual([['a']]);
});

it('holds no piece whose lines were taken', async () => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void; // the flag puts it there
  const given: WeakRef<Uint8Array>[] = [];
  const memory: WeakRef<ArrayBufferLike>[] = [];
  async function* many(): AsyncGenerator<Uint8Array> {
    for (let index = 0; index < 20; index++) {
      const piece = Buffer.alloc(64 * 1024, 'line\n');
      given.push(new WeakRef(piece));
      memory.push(new WeakRef(piece.buffer));
      yield piece;
    }
    // What a WeakRef was made of stays until the turn ends.
    await new Promise<void>((resolve) => setImmediate(resolve));
    collectGarbage();
    expect(given.slice(0, -1).filter((piece) => piece.deref() !== undefined)).toEqual([]);
    // Lines are views of that memory. An optimized generator may keep a stale one, but they must not accumulate.
    expect(memory.filter((buffer) => buffer.deref() !== undefined).length).toBeLessThan(5);
  }
  const { signal } = new AbortController();
  let count = 0;
  for await (const lines of inputLines({ input: many(), interrupted: signal, err() {} }, 16))
    count += lines.length;
  expect(count).toBeGreaterThan(20 * 13_000);
});

it('progress is silent for work that is done at once, and without a terminal', () => {
  const shown: string[] = [];
  const progress = new Progress({ progress: (text) => shown.push(text) });
  progress.at(() => 'one');
  progress.end();
  new Progress({}).end();
  expect(shown).toEqual([]);
});
