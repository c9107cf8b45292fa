// The schemas suite: the cost of validating 100-byte JSON, and of a registry to the topics that are not validated.
import { join } from 'node:path';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import type { Bench, Probe, ProbeRun, Runner } from './probe.ts';
import type { Load, Metric } from './scenario.ts';

const READING =
  '{"device":"plant-7/pump-12","time":1790000000000,"temp":21.5,"rpm":1480,"state":"running","ok":true}';
const SCHEMA = {
  type: 'object',
  properties: {
    device: { type: 'string', maxLength: 64 },
    time: { type: 'integer' },
    temp: { type: 'number', minimum: -50, maximum: 150 },
    rpm: { type: 'integer', minimum: 0 },
    state: { enum: ['running', 'stopped', 'fault'] },
    ok: { type: 'boolean' },
  },
  required: ['device', 'time', 'temp'],
  additionalProperties: false,
};
const TOML = `[[topic]]\nname = "plain"\npartitions = 1\n`;
const VALIDATED_TOML = `[[topic]]\nname = "validated"\npartitions = 1\nconfig = { "polylog.schema.validation" = true }\n`;

interface Workload {
  readonly name: string;
  readonly metric: Metric;
  readonly records: number;
  readonly load: Load;
}

const WORKLOADS: readonly Workload[] = [
  {
    name: 'Kafka produce',
    metric: 'recordsPerSecond',
    records: 2_000_000,
    load: {
      generator: 'kafka-load',
      args: [
        '--mode',
        'produce',
        '--value',
        READING,
        '--batch',
        '100',
        '--connections',
        '4',
        '--in-flight',
        '5',
      ],
    },
  },
  {
    name: 'MQTT QoS 1, 1 → 1',
    metric: 'deliveredPerSecond',
    records: 200_000,
    load: { generator: 'mqtt-load', args: ['--qos', '1', '--value', READING, '--window', '1000'] },
  },
];

async function post({ adminUrl }: HubProcess, path: string, body: object): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(adminUrl + path, { method: 'POST', headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`POST ${path}: ${await response.text()}`);
}

/** Each variant has its own hub. Its first write to the validated topic loads the registry and the library. */
async function compare(bench: Bench, { records, load }: Workload): Promise<ProbeRun> {
  const hubs: HubProcess[] = [];
  const runners: Record<string, Runner> = {};
  const close = async () => void (await Promise.all(hubs.map((hub) => hub.stop())));
  try {
    for (const [name, topic] of Object.entries({ unvalidated: 'plain', hub: 'validated' })) {
      const hub = await startHubProcess(join(bench.directory, name), TOML + VALIDATED_TOML);
      hubs.push(hub);
      await post(hub, '/subjects/validated-value/versions', {
        schemaType: 'JSON',
        schema: JSON.stringify(SCHEMA),
      });
      await post(hub, '/api/v1/topics/validated/records', { value: READING });
      const broker = { name, kafkaPort: hub.kafkaPort, mqttPort: hub.mqttPort, pid: hub.pid, stop: close };
      runners[name] = () =>
        bench.generators.run(load, { broker, topic, records: Math.ceil(records * bench.scale) });
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { runners, close };
}

const validationCost = (workload: Workload): Probe => ({
  name: `Validated JSON, ${workload.name}`,
  metric: workload.metric,
  targets: [{ against: 'unvalidated', metric: workload.metric, atLeast: 0.7 }],
  open: (bench) => compare(bench, workload),
});

export const schemaScenarios: readonly Probe[] = WORKLOADS.map(validationCost);
