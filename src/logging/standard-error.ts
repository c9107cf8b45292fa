// Standard error as the device of a `LogWriter`.
import { once } from 'node:events';
import { fstat, fstatSync, write, writeSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import type { BackgroundWrite, LogDevice } from './log-writer.ts';

/** A hung data disk can take the whole thread pool. After this wait, the lines that report it get their own thread. */
const POOL_WAIT_MS = 1000;
/** Inline, because a worker's file could be on that disk. */
const WRITE_ONCE_SCRIPT = `const { parentPort, workerData } = require('node:worker_threads');
parentPort.once('message', (bytes) => parentPort.postMessage(require('node:fs').writeSync(workerData, bytes)));`;

export function standardError(): LogDevice {
  // Creating the stream makes a pipe or socket non-blocking.
  const { fd, isTTY = false } = process.stderr;
  const status = fstatSync(fd);
  return {
    isTTY,
    writeNow: (bytes) => writeSync(fd, bytes),
    findThread: status.isFIFO() || status.isSocket() ? undefined : threadFinder(fd),
  };
}

/** A queued write cannot be withdrawn, so a harmless call tests the pool first. */
function threadFinder(fd: number): () => Promise<BackgroundWrite> {
  const writeInPool: BackgroundWrite = (bytes) =>
    new Promise((resolve, reject) =>
      write(fd, bytes, (error, count) => (error ? reject(error) : resolve(count))),
    );
  /** Set while that call is pending. */
  let onPoolFree: (() => void) | undefined;
  return () =>
    new Promise((resolve) => {
      const timer = setTimeout(() => resolve(startThread(fd).catch(() => writeInPool)), POOL_WAIT_MS);
      if (onPoolFree === undefined) fstat(fd, () => onPoolFree?.());
      onPoolFree = () => {
        onPoolFree = undefined;
        clearTimeout(timer);
        resolve(writeInPool);
      };
    });
}

async function startThread(fd: number): Promise<BackgroundWrite> {
  const worker = new Worker(WRITE_ONCE_SCRIPT, { eval: true, execArgv: [], env: {}, workerData: fd });
  await once(worker, 'online');
  return async (bytes) => {
    worker.postMessage(bytes);
    return (await once(worker, 'message'))[0];
  };
}
