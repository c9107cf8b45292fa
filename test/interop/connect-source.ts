// Runs an exactly-once file source on a distributed Kafka Connect worker while the hub and the worker are killed.
import { equal, ok } from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Child, run } from '../helpers/child.ts';
import { freePort } from '../helpers/ports.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { readValues } from './committed-view.ts';
import { numberedLines, propertiesFile, workerProperties } from './connect.ts';
import { type DedicatedHub, withDedicatedHub } from './dedicated-hub.ts';
import { startJava } from './java.ts';

const DISTRIBUTED = 'org.apache.kafka.connect.cli.ConnectDistributed';
const LINES = 4_000;

const distributedProperties = (port: number, restPort: number, name: string): Record<string, string> => ({
  ...workerProperties(port, restPort),
  'group.id': name,
  'exactly.once.source.support': 'enabled',
  'config.storage.topic': `${name}-configs`,
  'offset.storage.topic': `${name}-offsets`,
  'status.storage.topic': `${name}-status`,
  'offset.storage.partitions': '3',
  'status.storage.partitions': '1',
  'config.storage.replication.factor': '1',
  'offset.storage.replication.factor': '1',
  'status.storage.replication.factor': '1',
  // A restarted worker reads its offsets topic to the end, so it must wait for the abandoned transaction to time out.
  'producer.transaction.timeout.ms': '5000',
  'scheduled.rebalance.max.delay.ms': '0',
  'session.timeout.ms': '6000',
  'heartbeat.interval.ms': '500',
});

async function createConnector(restPort: number, file: string, topic: string): Promise<void> {
  const config = {
    'connector.class': 'FileStreamSource',
    'exactly.once.support': 'required',
    'transaction.boundary': 'poll',
    file,
    topic,
    // Small batches spread the lines over many transactions.
    'batch.size': '50',
    'tasks.max': '1',
  };
  for (let attempt = 0; ; attempt++) {
    const response = await fetch(`http://127.0.0.1:${restPort}/connectors/source/config`, {
      method: 'PUT',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(config),
    });
    if (response.ok) return;
    const body = await response.text();
    // The REST API is up before the worker has joined its group.
    ok(attempt < 300, `failed to create the connector: ${response.status} ${body}`);
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

/** Waits until the high watermark exceeds `records`. */
async function waitForRecords(hub: DedicatedHub, topic: string, records: number): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  for (let attempt = 0; (await raw.fetch(topic, 0, 0)).highWatermark <= records; attempt++) {
    ok(attempt < 1_200, `${topic} has no more than ${records} records`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  raw.close();
}

async function readCommitted(hub: DedicatedHub, topic: string, count: number): Promise<string[]> {
  for (let attempt = 0; ; attempt++) {
    const values = await readValues(hub.kafkaPort, topic, 'read_committed');
    if (values.length >= count || attempt === 60) return values;
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

export const connectSource: InteropCase = {
  name: 'Connect distributed with exactly.once.source.support=enabled writes each line once despite SIGKILL of the hub and the worker',
  needs: ['java-clients'],
  timeoutMs: 300_000,
  run: () =>
    withDedicatedHub('[kafka]\ngroup_initial_rebalance_delay = "0s"\n', async (hub) => {
      const topic = freshTopic('source');
      const raw = await RawKafka.connect(hub.kafkaPort);
      await raw.ensureTopic(topic);
      raw.close();
      const file = join(hub.directory, 'source.txt');
      writeFileSync(file, numberedLines(0, LINES));
      const restPort = await freePort();
      const properties = distributedProperties(hub.kafkaPort, restPort, topic);
      const path = propertiesFile(hub.directory, 'worker', properties);
      const start = async (): Promise<Child> => {
        const worker = startJava(DISTRIBUTED, [path], 290_000);
        const retry = ['--retry', '60', '--retry-delay', '1', '--retry-connrefused'];
        await run('curl', ['-sS', ...retry, `http://127.0.0.1:${restPort}/`]);
        return worker;
      };
      let worker = await start();
      await createConnector(restPort, file, topic);
      await waitForRecords(hub, topic, LINES / 10);
      await hub.killAndStart();
      await waitForRecords(hub, topic, LINES / 2);
      worker.kill('SIGKILL');
      await worker.finished;
      worker = await start();
      // After a full batch the connector buffers lines until more arrive, so append extra lines.
      appendFileSync(file, numberedLines(LINES, 2 * LINES + 200));
      const values = await readCommitted(hub, topic, 2 * LINES);
      worker.kill('SIGTERM');
      await worker.finished;
      ok(values.length >= 2 * LINES, `only ${values.length} lines`);
      equal(values.map((value) => `${value}\n`).join(''), numberedLines(0, values.length));
      return `${values.length} lines; hub and worker each killed once`;
    }),
};
