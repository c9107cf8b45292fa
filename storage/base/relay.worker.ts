// The thread of a RelayedProcess. It ends with its child.
import { type SpawnOptions, spawn } from 'node:child_process';
import { deserialize, serialize } from 'node:v8';
import { parentPort, workerData } from 'node:worker_threads';

const port = parentPort!;
const child = spawn(...(workerData as [string, string[], SpawnOptions]));
const forward =
  (event: string) =>
  (...values: unknown[]) =>
    port.postMessage(serialize([event, ...values]));

for (const event of ['spawn', 'message', 'error', 'exit', 'close']) child.on(event, forward(event));
child.stderr?.on('data', forward('data'));
port.on('message', (request: Uint8Array | 'SIGKILL') => {
  // After a failed spawn, a signal would go to the hub's own process group.
  if (child.pid === undefined) return;
  if (request === 'SIGKILL') child.kill(request);
  else child.send(deserialize(request), () => {}); // a failure is followed by "exit"
});
port.unref();
