// Paho sends an empty client ID unless its program names one.
import { join } from 'node:path';
import { expect } from 'vitest';
import { run } from '../helpers/child.ts';
import { until } from '../helpers/wait.ts';
import { mqttPythonInterpreter, preparePythonWithMqtt } from '../interop/python.ts';
import { habit } from './harness/habit.ts';

const CLIENT = join(import.meta.dirname, 'clients/paho-no-client-id.py');
const OPTIONS = { hubOnly: 'Mosquitto keeps no commands for a clean session' };

for (const [version, qos] of [
  [4, 0],
  [4, 1],
  [5, 1],
])
  habit(
    `Paho without a client ID gets each waiting command once (MQTT ${version}, QoS ${qos})`,
    OPTIONS,
    async (site) => {
      expect(await preparePythonWithMqtt()).toBeUndefined();
      const login = ['localhost', `${site.port}`, site.caFile, 'pump-7', site.passwordOf('pump-7')];
      for (const round of [1, 2]) {
        const ids = [`first-${round}`, `last-${round}`];
        for (const id of ids) await site.command('commands/pump-7', id, { receipt: id });
        const output = await run(mqttPythonInterpreter(), [CLIENT, ...login, `${version}`, `${qos}`]);
        expect(`${output}`.trim().split('\n')).toEqual(ids);
        await until('the receipts arrive', () => ids.every((id) => site.receipts(id).length > 0));
        for (const id of ids)
          expect(site.receipts(id)).toMatchObject([
            { clientId: 'pump-7', outcome: qos ? 'acknowledged' : 'sent' },
          ]);
      }
    },
  );
