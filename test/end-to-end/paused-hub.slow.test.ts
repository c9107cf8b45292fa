// Devices that try to connect several times while the hub's process is stopped.

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { Child } from '../helpers/child.ts';
import { hubConfigText, OWN_PROGRAM, temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { type RawMqtt, rawMqtt } from '../helpers/raw-mqtt.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';

it.each([0, 2])('keeps the newest connection of each device, with %i I/O threads', async (threads) => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const config = join(path, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(path, 'data'), withShippedSettings(), ['mqtt']));
  const hub = new Child(process.execPath, [
    OWN_PROGRAM,
    'start',
    '--config',
    config,
    '--set',
    `server.io_threads=${threads}`,
  ]);
  onTestFinished(async () => {
    hub.kill('SIGKILL');
    await hub.finished;
  });
  const [, port] = await hub.waitFor(/"port":(\d+).*"event":"ready"/);

  hub.kill('SIGSTOP');
  const abandoned: RawMqtt[] = [];
  const live: RawMqtt[] = [];
  for (let device = 0; device < 40; device++)
    for (const attempts of [abandoned, abandoned, live]) {
      const client = await rawMqtt(Number(port), 4);
      client.send(connectPacket(4, { clientId: `device-${device}`, clean: device % 2 === 0 }));
      attempts.push(client);
    }
  hub.kill('SIGCONT');

  for (const client of abandoned) await client.until(() => client.ended || client.received.length > 0);
  for (const client of live) {
    await client.expect('connack');
    client.send({ cmd: 'pingreq' });
    await client.expect('pingresp');
  }
  for (const client of abandoned) await client.end();
});
