// Plain JSON from an MQTT device is readable by Confluent's stock deserializer.
import { deepEqual, rejects } from 'node:assert/strict';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { registryAt } from '../helpers/schema-registry.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { pythonWithSerializers } from './python.ts';

const SCRIPT = join(import.meta.dirname, 'clients', 'python-validated.py');
const SCHEMA = { type: 'object', properties: { temp: { type: 'number' } }, required: ['temp'] };

export const validatedJson: InteropCase = {
  name: "Confluent's Python JSON deserializer reads validated plain JSON from MQTT",
  needs: ['python-serializers'],
  async run({ adminUrl, kafkaPort, mqttPort }) {
    const topic = freshTopic('validated');
    const created = await fetch(`${adminUrl}/api/v1/topics`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ topic, partitions: 1, config: { 'polylog.schema.validation': true } }),
    });
    const schema = { schemaType: 'JSON', schema: JSON.stringify(SCHEMA) };
    const registered = await registryAt(adminUrl)(`POST /subjects/${topic}-value/versions`, schema);
    deepEqual([created.status, registered.status], [201, 200]);
    const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { protocolVersion: 5 });
    const publish = (temp: unknown) =>
      device.publishAsync(`${topic}/7`, JSON.stringify({ temp }), { qos: 1 });
    try {
      await publish(21.5);
      await rejects(publish('hot'), { code: 0x99 });
      await publish(22);
    } finally {
      await device.endAsync(true);
    }
    const output = await pythonWithSerializers(SCRIPT, [`127.0.0.1:${kafkaPort}`, adminUrl, topic, '2']);
    deepEqual(JSON.parse(output.toString()), [{ temp: 21.5 }, { temp: 22 }]);
  },
};
