// Runs Apache Kafka's command-line tools. Maven fetches the jars unless POLYLOG_KAFKA_LIBS names a directory that
// contains them.
import { join } from 'node:path';
import { Child, type ChildOptions, run } from '../helpers/child.ts';
import type { KafkaClient, PlainRecord } from '../helpers/kafka-clients.ts';
import { cacheDirectory } from './cache.ts';
import { type JarSet, javaArguments, prepareJars } from './java.ts';

const jars: JarSet = {
  pom: join(import.meta.dirname, 'kafka-tools', 'pom.xml'),
  directory: process.env['POLYLOG_KAFKA_LIBS'] ?? join(cacheDirectory, 'kafka-tools'),
};

export const kafkaToolJars = jars.directory;

/** Returns the reason if the tools are unavailable. */
export const prepareKafkaTools = (): Promise<string | undefined> => prepareJars(jars);

const toolArguments = (className: string, args: readonly string[]): string[] =>
  javaArguments([join(jars.directory, '*')], className, args);

export function kafkaTool(className: string, args: readonly string[], input?: Buffer): Promise<Buffer> {
  return run('java', toolArguments(className, args), { ...(input === undefined ? {} : { input }) });
}

/** Starts a tool without waiting for it to exit. */
export function startKafkaTool(
  className: string,
  args: readonly string[],
  options: ChildOptions = {},
): Child {
  return new Child('java', toolArguments(className, args), { timeoutMs: 120_000, ...options });
}

/** Starts a console consumer at the earliest offset. It prints one value per line until killed. */
export function startConsoleConsumer(
  port: number,
  topic: string,
  group: string,
  properties: readonly string[],
): Child {
  const topicArgs = ['--bootstrap-server', `127.0.0.1:${port}`, '--topic', topic, '--group', group];
  const propertyArgs = properties.flatMap((property) => ['--command-property', property]);
  return startKafkaTool(CONSOLE_CONSUMER, [...topicArgs, '--from-beginning', ...propertyArgs]);
}

const CONSOLE_PRODUCER = 'org.apache.kafka.tools.ConsoleProducer';
const CONSOLE_CONSUMER = 'org.apache.kafka.tools.consumer.ConsoleConsumer';
const GET_OFFSETS = 'org.apache.kafka.tools.GetOffsetShell';

/**
 * Looks up partition 0 at `earliest`, `latest`, `max-timestamp` or epoch milliseconds. Undefined if nothing matches.
 */
export async function getOffset(port: number, topic: string, time: string): Promise<number | undefined> {
  const args = ['--bootstrap-server', `127.0.0.1:${port}`, '--topic', topic, '--time', time];
  const line = (await kafkaTool(GET_OFFSETS, args)).toString().trim();
  const match = /^[^:]+:0:(\d+)$/.exec(line);
  if (match === null && line !== '' && !/^[^:]+:0:$/.test(line))
    throw new Error(`unexpected get-offsets output: ${line}`);
  return match === null ? undefined : Number(match[1]);
}

/** Produces text only (one line per record), but consumes arbitrary bytes. */
export const apacheTools: KafkaClient = {
  name: "Apache's console tools",
  groupsHeaders: false,

  async produce(port, topic, records) {
    const lines = records.map(({ key, value, headers }) => {
      const headerText = headers.map(([name, text]) => `${name}:${text}`).join(',');
      return `${headerText}\t${key}\t${value}\n`;
    });
    const properties = ['parse.key=true', 'parse.headers=true'].flatMap((property) => [
      '--reader-property',
      property,
    ]);
    const args = ['--bootstrap-server', `127.0.0.1:${port}`, '--topic', topic, ...properties];
    await kafkaTool(CONSOLE_PRODUCER, args, Buffer.from(lines.join('')));
  },

  async consume(port, groupId, topic, count) {
    const properties = [
      'print.key=true',
      'print.headers=true',
      `key.separator=${SEPARATOR}`,
      'line.separator=',
    ]
      .concat([`headers.separator=${HEADER_SEPARATOR}`, 'null.literal=NULL'])
      .flatMap((property) => ['--formatter-property', property]);
    const topicArgs = ['--bootstrap-server', `127.0.0.1:${port}`, '--topic', topic, '--group', groupId];
    const limits = ['--from-beginning', '--max-messages', `${count}`, '--timeout-ms', '30000'];
    const output = await kafkaTool(CONSOLE_CONSUMER, [...topicArgs, ...limits, ...properties]);
    if (count !== 1) throw new Error('count must be 1: the console consumer does not delimit records');
    return [parseRecord(output)];
  },
};

const SEPARATOR = '\u0001';
const HEADER_SEPARATOR = '\u0002';

/** Parses headers, key and value. The value comes last because it may contain separators. */
function parseRecord(output: Buffer): PlainRecord {
  const keyStart = output.indexOf(SEPARATOR) + 1;
  const valueStart = output.indexOf(SEPARATOR, keyStart) + 1;
  if (keyStart === 0 || valueStart === 0) throw new Error(`unexpected console consumer output: ${output}`);
  const headerText = output.subarray(0, keyStart - 1).toString();
  const headers = headerText === 'NO_HEADERS' ? [] : headerText.split(HEADER_SEPARATOR);
  return {
    key: output.subarray(keyStart, valueStart - 1),
    value: output.subarray(valueStart),
    headers: headers.map((header) => {
      const colon = header.indexOf(':');
      return [header.slice(0, colon), Buffer.from(header.slice(colon + 1))] as const;
    }),
  };
}
