// Runs a file source and a file sink on standalone Kafka Connect across restarts of the hub and the worker.
import { equal, ok } from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Child } from '../helpers/child.ts';
import { freePort } from '../helpers/ports.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { startJava } from './java.ts';

const STANDALONE = 'org.apache.kafka.connect.cli.ConnectStandalone';

/** Writes a properties file and returns its path. */
export function propertiesFile(
  directory: string,
  name: string,
  properties: Readonly<Record<string, string>>,
): string {
  const path = join(directory, `${name}.properties`);
  writeFileSync(
    path,
    Object.entries(properties)
      .map(([key, value]) => `${key}=${value}\n`)
      .join(''),
  );
  return path;
}

const STRINGS = 'org.apache.kafka.connect.storage.StringConverter';

export const workerProperties = (kafkaPort: number, restPort: number): Record<string, string> => ({
  'bootstrap.servers': `127.0.0.1:${kafkaPort}`,
  'key.converter': STRINGS,
  'value.converter': STRINGS,
  listeners: `http://127.0.0.1:${restPort}`,
  // Avoids scanning every jar for plugins.
  'plugin.discovery': 'service_load',
  'offset.flush.interval.ms': '500',
});

export const numberedLines = (from: number, to: number): string =>
  Array.from({ length: to - from }, (_none, index) => `line ${from + index}\n`).join('');

/** Waits for the sink file to reach the length of `text`, then compares the contents. */
async function expectSinkContent(path: string, text: string): Promise<void> {
  for (let attempt = 0; attempt < 600; attempt++) {
    if (existsSync(path) && readFileSync(path).length >= text.length) break;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  const found = existsSync(path) ? readFileSync(path, 'utf8') : '';
  const mismatchAt = [...found].findIndex((character, index) => character !== text[index]);
  ok(
    found === text,
    `the sink has ${found.length} of ${text.length} characters, first mismatch at ${mismatchAt}`,
  );
}

const standalone: InteropCase = {
  name: 'Connect standalone copies a file exactly across restarts of the hub and the worker',
  needs: ['java-clients'],
  timeoutMs: 180_000,
  run: () =>
    withDedicatedHub('[kafka]\ngroup_initial_rebalance_delay = "0s"\n', async (hub) => {
      const topic = freshTopic('connect');
      const [source, sink] = [join(hub.directory, 'source.txt'), join(hub.directory, 'sink.txt')];
      const restPort = await freePort();
      const files = [
        propertiesFile(hub.directory, 'worker', {
          ...workerProperties(hub.kafkaPort, restPort),
          'offset.storage.file.filename': join(hub.directory, 'connect.offsets'),
        }),
        propertiesFile(hub.directory, 'source', {
          name: 'source',
          'connector.class': 'FileStreamSource',
          file: source,
          topic,
        }),
        propertiesFile(hub.directory, 'sink', {
          name: 'sink',
          'connector.class': 'FileStreamSink',
          file: sink,
          topics: topic,
        }),
      ];
      const start = (): Child => startJava(STANDALONE, files, 170_000);
      writeFileSync(source, numberedLines(0, 1_000));
      let worker = start();
      await expectSinkContent(sink, numberedLines(0, 1_000));
      await hub.restart();
      appendFileSync(source, numberedLines(1_000, 2_000));
      await expectSinkContent(sink, numberedLines(0, 2_000));
      worker.kill('SIGTERM');
      await worker.finished;
      appendFileSync(source, numberedLines(2_000, 3_000));
      worker = start();
      await expectSinkContent(sink, numberedLines(0, 3_000));
      worker.kill('SIGTERM');
      await worker.finished;
      const raw = await RawKafka.connect(hub.kafkaPort);
      const records = await raw.fetchAll(topic, 0);
      raw.close();
      equal(records.map(({ value }) => `${value}\n`).join(''), numberedLines(0, 3_000));
      ok(records.every(({ key }) => key === null));
      return '3000 lines from file to file';
    }),
};

export const connectCases: readonly InteropCase[] = [standalone];
