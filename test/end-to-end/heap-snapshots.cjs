// A preload for a hub. On SIGUSR2, it writes a heap snapshot of each thread into the working directory, and then the file
// `snapshots-written`. Node's --heapsnapshot-signal covers only the main thread.
const { createWriteStream, writeFileSync } = require('node:fs');
const { pipeline } = require('node:stream/promises');
const { writeHeapSnapshot } = require('node:v8');

if (require('node:worker_threads').isMainThread) {
  const workers = new Set();
  process.on('worker', (worker) => {
    workers.add(worker);
    worker.once('exit', () => workers.delete(worker));
  });
  process.on('SIGUSR2', async () => {
    writeHeapSnapshot('main.heapsnapshot');
    for (const worker of workers)
      await pipeline(await worker.getHeapSnapshot(), createWriteStream(`${worker.threadId}.heapsnapshot`));
    writeFileSync('snapshots-written', '');
  });
}
