// A whole hub with mapping rules, a Kafka producer and the command line.
import { expect } from 'vitest';
import { RawKafka, recordBatch } from '../../helpers/raw-kafka.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { captureCommand } from '../../src/cli/run-command.ts';

export interface KafkaRecord {
  readonly topic: string;
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

export const rule = (match: string, fields: Record<string, string>): string =>
  `[[mapping]]\n${Object.entries({ match, ...fields })
    .map(([name, value]) => `${name} = "${value}"\n`)
    .join('')}`;

export const listeners = (...protocols: string[]): string =>
  protocols
    .map(
      (name) =>
        `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nanonymous = true\n`,
    )
    .join('');

export const BASE = `${listeners('kafka', 'http', 'mqtt')}
[topics]
partitions = 1
state_partitions = 1
[mqtt]
`;

/** Returns the error code. */
export async function produceTo(
  port: number,
  { topic, key, headers = {} }: KafkaRecord,
  value: string,
): Promise<number> {
  const kafka = await RawKafka.connect(port);
  await kafka.ensureTopic(topic);
  const record = {
    key: key === undefined ? null : Buffer.from(key),
    value: Buffer.from(value),
    headers: Object.entries(headers).map(([name, text]) => [name, Buffer.from(text)] as const),
  };
  const { error } = await kafka.produce(topic, 0, recordBatch([record]));
  kafka.close();
  return error;
}

/** The MQTT topic and the last reading of each series. */
export async function readSeries(url: string, filter: string): Promise<string[]> {
  const response = await fetch(
    `${url}/api/v1/series?from=earliest&to=${Date.now() + 60_000}&filter=${encodeURIComponent(filter)}`,
  );
  const body = await response.json();
  expect(body).toMatchObject({ isPartial: false });
  return body.series.map(({ topic, points }) => `${topic} ${points.at(-1).last}`).sort();
}

export async function startMappedHub(toml: string, directory?: string) {
  const running = await startSecureHub(toml, directory === undefined ? {} : { directory });
  const url = `http://127.0.0.1:${running.port('http')}`;
  return {
    ...running,
    url,
    reload: async (text: string) => expect((await running.reload(text)).issues).toBeUndefined(),
    produce: (record: KafkaRecord, value = '1') => produceTo(running.port('kafka'), record, value),
    series: (filter: string) => readSeries(url, filter),
    topicsFor: (filter: string) =>
      running.hub.mapping
        .topicsFor(filter)
        .map(({ topic }) => topic)
        .sort(),
    run: (command: string, input = '') =>
      captureCommand(command, input, { environment: { POLYLOG_ADMIN: url } }),
  };
}

export type MappedHub = Awaited<ReturnType<typeof startMappedHub>>;
