import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import type { CliIo } from '../../../src/cli/terminal/cli-io.ts';
import { inputLines } from '../../../src/cli/terminal/input-lines.ts';
import { Progress } from '../../../src/cli/terminal/progress.ts';

type Input = Pick<CliIo, 'input' | 'interrupted'>;

async function linesOf(source: Input): Promise<(readonly string[])[]> {
  const all: (readonly string[])[] = [];
  for await (const lines of inputLines({ ...source, err() {} }, 16)) all.push(lines.map(String));
  return all;
}

async function* chunks(...texts: string[]): AsyncGenerator<Uint8Array> {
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
])('splits %j into %j regardless of chunk boundaries', async (texts, expected) => {
  expect(await linesOf({ input: chunks(...texts) })).toEqual(expected);
});

it.each([
  ['UTF-8', Buffer.from('\ufeffĊ😀\r\nü')],
  ['UTF-16LE', Buffer.from('\ufeffĊ😀\r\nü', 'utf16le')],
  ['UTF-16BE', Buffer.from('\ufeffĊ😀\r\nü', 'utf16le').swap16()],
])('reads %s with a byte order mark, one byte at a time', async (_name, bytes) => {
  expect(await linesOf({ input: chunks(...bytes.toString('latin1')) })).toEqual([['Ċ😀'], ['ü']]);
});

it.each([
  ['\xff\xfea\0b', /not valid UTF-16/],
  ['\xff\xfe\0\0a\0\0\0', /UTF-32/],
  ['\0\0\xfe\xff\0\0\0a', /UTF-32/],
  [`a\n${'b'.repeat(17)}`, /line 2 is longer than the limit of 16B/],
])('rejects %j and names the problem', async (text, message) => {
  await expect(linesOf({ input: chunks(text) })).rejects.toThrow(message);
});

it.each(['utf8', 'utf16le'] as const)('removes the marks of joined %s files', async (encoding) => {
  const bytes = Buffer.from('\ufeff\ufeffa\r\n\ufeffb\r\n\ufeff\r\n', encoding);
  expect(await linesOf({ input: chunks(bytes.toString('latin1')) })).toEqual([['a', 'b', '']]);
});

it('leaves unmarked bytes unchanged, and warns if they may be UTF-16', async () => {
  const bytes = 'a\0\xff\xfe\xef\xbb\xbf';
  const warnings: string[] = [];
  const lines = inputLines({ input: chunks(bytes), err: (text) => warnings.push(text) }, 16);
  expect((await lines.next()).value).toEqual([Buffer.from(bytes, 'latin1')]);
  expect(warnings).toEqual([expect.stringContaining('save it as UTF-8')]);
});

it('keeps a CR within a line', async () => {
  expect(await linesOf({ input: chunks('a\rb\r\r\n') })).toEqual([['a\rb\r']]);
});

it('stops waiting for input when interrupted', async () => {
  const controller = new AbortController();
  async function* endless(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('a\nbeg');
    queueMicrotask(() => controller.abort());
    await new Promise(() => undefined);
  }
  expect(await linesOf({ input: endless(), interrupted: controller.signal })).toEqual([['a']]);
});

it('does not retain consumed chunks', async () => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  const yielded: WeakRef<Uint8Array>[] = [];
  const memory: WeakRef<ArrayBufferLike>[] = [];
  async function* many(): AsyncGenerator<Uint8Array> {
    for (let index = 0; index < 20; index++) {
      const chunk = Buffer.alloc(64 * 1024, 'line\n');
      yielded.push(new WeakRef(chunk));
      memory.push(new WeakRef(chunk.buffer));
      yield chunk;
    }
    // A WeakRef keeps its target alive until the current task ends.
    await new Promise<void>((resolve) => setImmediate(resolve));
    collectGarbage();
    expect(yielded.slice(0, -1).filter((chunk) => chunk.deref() !== undefined)).toEqual([]);
    // Lines are views of that memory. An optimized generator may keep a stale one, but they must not accumulate.
    expect(memory.filter((buffer) => buffer.deref() !== undefined).length).toBeLessThan(5);
  }
  const { signal } = new AbortController();
  let count = 0;
  for await (const lines of inputLines({ input: many(), interrupted: signal, err() {} }, 16))
    count += lines.length;
  expect(count).toBeGreaterThan(20 * 13_000);
});

it('shows no progress for short work or without a terminal', () => {
  const shown: string[] = [];
  const progress = new Progress({ progress: (text) => shown.push(text) });
  progress.update(() => 'one');
  progress.end();
  new Progress({}).end();
  expect(shown).toEqual([]);
});
