// Runs a Mosquitto broker on a free loopback port.
import { writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';

interface Mosquitto {
  readonly port: number;
  start(): Promise<void>;
  /** Uses SIGTERM, because Mosquitto keeps acknowledged messages only if it can save them on exit. */
  stop(): Promise<void>;
}

export async function withMosquitto<Result>(
  settings: string,
  use: (broker: Mosquitto) => Promise<Result>,
  fixedPort?: number,
): Promise<Result> {
  const directory = temporaryDirectory();
  const port = fixedPort ?? (await freePort());
  const file = join(directory.path, 'mosquitto.conf');
  const storage = `user ${userInfo().username}\npersistence_location ${directory.path}/`;
  writeFileSync(
    file,
    `${storage}\nlistener ${port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\nsys_interval 0\n${settings}\n`,
  );
  let child: Child | undefined;
  const broker: Mosquitto = {
    port,
    async start() {
      child = new Child('mosquitto', ['-c', file], { timeoutMs: 600_000 });
      await child.waitFor(/ running/);
    },
    async stop() {
      child?.kill('SIGTERM');
      await child?.finished;
    },
  };
  try {
    await broker.start();
    return await use(broker);
  } finally {
    await broker.stop();
    directory.remove();
  }
}
