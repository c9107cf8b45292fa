// A hub process whose clients try to use all of its open files.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { connect, publish } from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';

const FILES_MAX = 1024;

it.runIf(process.platform === 'linux')(
  'keeps files for the log and the admin API while two listeners are flooded (Linux only)',
  async () => {
    const { path, remove } = temporaryDirectory();
    onTestFinished(remove);
    const config = join(path, 'polylog.toml');
    writeFileSync(config, hubConfigText(join(path, 'data'), withShippedSettings()));
    const limited = ['-c', `ulimit -n ${FILES_MAX} && exec "$@"`, 'sh', process.execPath];
    const hub = await startConfiguredHub(path, config, limited, OWN_PROGRAM, 'sh');
    onTestFinished(() => hub.kill());
    const device = await connect(hub.mqttPort);
    const writeTopics = async (prefix: string, count: number) => {
      for (let index = 0; index < count; index++)
        expect(await publish(device, `${prefix}${index}/x`)).toBe(0);
    };
    // More open segments than fit beside the clients.
    await writeTopics('old', 110);

    for (let count = 0; count < 0.6 * FILES_MAX; count++) await rawMqtt(hub.kafkaPort, 5);
    await expect(async () => {
      for (let count = 0; count < 0.6 * FILES_MAX; count++) await connect(hub.mqttPort);
    }).rejects.toThrow('the connection ended');

    await writeTopics('new', 10);
    await writeTopics('old', 110);
    const problems = await (await fetch(`${hub.adminUrl}/api/v1/problems`)).text();
    expect(problems).toContain(`open-file limit (${FILES_MAX})`);
    expect(JSON.stringify(await hub.stop())).not.toContain('EMFILE');
  },
);
