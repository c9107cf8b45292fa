import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LogWriter } from '../../../src/logging/log-writer.ts';
import { standardError } from '../../../src/logging/standard-error.ts';
import { temporaryDirectory } from '../hub/hub-fixture.ts';

test('writes each line to a file once while the whole thread pool hangs', async () => {
  const directory = temporaryDirectory();
  const [file, fifo] = [join(directory, 'log'), join(directory, 'fifo')];
  execFileSync('mkfifo', [fifo]);
  const [fd, fifoFd] = [fs.openSync(file, 'w'), fs.openSync(fifo, 'r+')];
  const stream = vi.spyOn(process, 'stderr', 'get').mockReturnValue({ fd } as typeof process.stderr);
  const writer = new LogWriter(standardError());
  stream.mockRestore();
  const reads = Array.from(
    { length: 64 },
    () => new Promise((resolve) => fs.read(fifoFd, Buffer.alloc(1), 0, 1, null, resolve)),
  );
  const freePool = () => {
    fs.writeSync(fifoFd, Buffer.alloc(reads.length));
    return Promise.all(reads);
  };
  onTestFinished(async () => {
    await freePool();
    for (const descriptor of [fd, fifoFd]) fs.closeSync(descriptor);
  });
  const log = async (line: string) => {
    writer.write(line);
    await writer.drained();
    return fs.readFileSync(file, 'utf8');
  };

  expect(await log('a\n')).toBe('a\n');
  expect(await log('b\n')).toBe('a\nb\n');
  await freePool();
  expect(await log('c\n')).toBe('a\nb\nc\n');
}, 30_000);
