// Sessions beside many partitions move between version 0.5.0 and this one, on a single node.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { leave, message, PERSISTENT } from '../protocols/mqtt/persistence/sessions-fixture.ts';
import { releasedProgram } from '../release/released-program.ts';

const TOML = '[topics]\npartitions = 1\nstate_partitions = 1\n';
/** Enough topics for sessions to use a snapshot. */
const TOPICS = Array.from({ length: 70 }, (_, index) => `d${index}/cmd`);

let released: string;
beforeAll(async () => {
  released = await releasedProgram('94673f31');
}, 600_000);

test('sessions lose and repeat nothing at an upgrade, a downgrade and a second upgrade', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const config = join(path, 'hub.toml');
  writeFileSync(config, hubConfigText(join(path, 'data'), TOML));
  const queues = new Map<string, string[]>();
  for (const [round, program] of [released, OWN_PROGRAM, released, OWN_PROGRAM].entries()) {
    const hub = await startConfiguredHub(path, config, [], program);
    onTestFinished(hub.kill);
    const backend = await connect(hub.mqttPort);
    await subscribe(backend, 'status');
    const broadcast = async (payload: string) => {
      for (const topic of TOPICS) await publish(backend, topic, { payload });
      for (const queue of queues.values()) queue.push(payload);
    };
    // The second device subscribes after its partition has moved past the shared snapshot.
    for (const topic of TOPICS.slice(2 * round, 2 * round + 2)) {
      await broadcast(`before ${topic}`);
      const device = await connect(hub.mqttPort, { clientId: topic, ...PERSISTENT });
      await subscribe(device, topic);
      await leave(device);
      queues.set(topic, []);
    }
    for (const [clientId, queue] of [...queues].slice(0, -2)) {
      const device = await connect(hub.mqttPort, { clientId, ...PERSISTENT });
      for (const expected of queue.splice(0)) {
        const { payload, messageId } = await message(device);
        expect(String(payload)).toBe(expected);
        device.send({ cmd: 'puback', messageId: messageId! });
      }
      await leave(device);
    }
    await broadcast(`queued in round ${round}`);
    await hub.stop();
  }
});
