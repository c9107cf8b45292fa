import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type FileSystem, nodeFileSystem } from '../../storage/files/file-system.ts';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { polylog } from '../helpers/volume-pool.ts';
import { untilTrue } from '../helpers/wait.ts';
import { Client } from '../order/client.ts';

it("a command does not wait for the flush of another topic's volume, although a logger does", async () => {
  const directory = temporaryDirectory();
  const volume = join(directory.path, 'cold');
  mkdirSync(volume);
  let heldWrites: (() => void)[] | undefined;
  const releaseWrites = () => {
    for (const release of heldWrites ?? []) release();
    heldWrites = undefined;
  };
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    async open(path, ...options) {
      const file = await nodeFileSystem.open(path, ...options);
      if (!path.startsWith(volume) || !path.endsWith('.log')) return file;
      const write = file.write.bind(file);
      file.write = async (...range) => {
        if (heldWrites !== undefined) await new Promise<void>((release) => heldWrites!.push(release));
        return write(...range);
      };
      return file;
    },
  };
  const toml = withShippedSettings('[[volume]]\nname = "cold"\npath = "cold"\n');
  const hub = await startHub(directory.path, toml, { fileSystem });
  const clients = ['pump', 'logger', 'shop', 'operator'].map((id) => new Client(id, () => [hub.mqttPort]));
  onTestFinished(async () => {
    releaseWrites();
    for (const client of clients) client.drop();
    await hub.stop();
    directory.remove();
  });
  await polylog(hub, 'topics create orders --partitions 1 --config polylog.volumes=cold');
  await polylog(hub, 'topics create commands --partitions 4');
  const [pump, logger, shop, operator] = await Promise.all(clients.map((client) => client.connect()));
  await pump.subscribe(['commands/pump/#']);
  await logger.subscribe(['#']);
  await shop.publish('orders/1', 'first');

  heldWrites = [];
  const order = shop.publish('orders/2', 'second');
  await untilTrue(() => heldWrites!.length > 0);
  for (const command of ['start', 'stop']) await operator.publish(`commands/pump/${command}`, command);
  await pump.take(2);
  releaseWrites();
  await order;
  // If delivery had given up on the volume, the commands would have overtaken the order here too.
  expect((await logger.take(4)).map(({ payload }) => payload)).toEqual(['first', 'second', 'start', 'stop']);
}, 60_000);
