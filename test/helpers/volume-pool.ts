// Steps shared by the tests of the volume pool.
import { mkdirSync, readdirSync, renameSync, rmdirSync } from 'node:fs';
import { expect } from 'vitest';
import { runCommandLine } from '../../src/cli/program.ts';
import type { TestHub } from './hub.ts';
import { RawKafka, recordBatch } from './raw-kafka.ts';

export const WAIT = { timeout: 20_000, interval: 10 };

/** Runs a command against the hub, and returns its output. Rejects with its error output if it fails. */
export async function polylog({ adminUrl }: TestHub, command: string): Promise<string> {
  const [out, err]: [string[], string[]] = [[], []];
  const exitCode = await runCommandLine([...command.split(' '), '--admin', adminUrl], {
    out: (text) => void out.push(text),
    err: (text) => void err.push(text),
    environment: {},
    workingDirectory: '/',
  });
  if (exitCode !== 0) throw new Error(err.join(''));
  return out.join('');
}

/** Replaces a directory with an empty mount point, and returns the function that mounts it again. */
export function unmount(path: string): () => void {
  renameSync(path, `${path}.unmounted`);
  mkdirSync(path);
  return () => {
    expect(readdirSync(path), 'the mount point').toEqual([]);
    rmdirSync(path);
    renameSync(`${path}.unmounted`, path);
  };
}

/** A reload checks the volumes at once. */
export const checkVolumes = ({ broker }: TestHub): Promise<void> => broker.reconfigure(broker.config);

/** Returns the Kafka error code. @param sequence makes the request idempotent */
export async function produce(
  hub: TestHub,
  topic: string,
  partition: number,
  value: string,
  sequence?: number,
): Promise<number> {
  const kafka = await RawKafka.connect(hub.kafkaPort);
  try {
    const batch = recordBatch([{ key: null, value: Buffer.from(value), headers: [] }], {
      timestampsMs: [Date.now()],
      ...(sequence !== undefined && { producer: { id: 1_000_000, epoch: 0, sequence } }),
    });
    return (await kafka.produce(topic, partition, batch)).error;
  } finally {
    kafka.close();
  }
}

export async function consume(hub: TestHub, topic: string, partition: number): Promise<string[]> {
  const kafka = await RawKafka.connect(hub.kafkaPort);
  try {
    return (await kafka.fetchAll(topic, partition)).map(({ value }) => `${value}`);
  } finally {
    kafka.close();
  }
}

export function segmentsUnder(path: string, topic = ''): string[] {
  return readdirSync(path, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.log') && name.includes(topic) && /^(?:topics|logs)\//.test(name))
    .sort();
}
