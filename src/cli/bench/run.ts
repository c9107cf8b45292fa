// Runs one benchmark and prints its result.

import type { MqttClient } from 'mqtt';
import { CommandError } from '../command-error.ts';
import {
  type CredentialOptions,
  type Credentials,
  describeConnectionError,
  resolveCredentials,
} from '../credentials/options.ts';
import { connectMqtt } from '../messages/mqtt-connect.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { kafkaReceiver, kafkaSender } from './kafka-clients.ts';
import type { KafkaTarget } from './kafka-connection.ts';
import { LoadGenerator, type LoadResult, type Sender } from './load.ts';
import { failOnDisconnect, mqttReceiver, mqttSender } from './mqtt-clients.ts';

export type BenchProtocol = 'kafka' | 'mqtt' | 'bridge';

export interface BenchOptions extends CredentialOptions {
  readonly records: number;
  readonly size: number;
  readonly topic: string;
  readonly rate?: number;
  readonly qos: 0 | 1 | 2;
  readonly output: 'table' | 'json';
  readonly url?: string;
  readonly tls?: boolean;
  readonly kafka?: string;
  readonly kafkaTopic?: string;
}

const DEFAULT_KAFKA_ADDRESS = '127.0.0.1:9092';

export async function bench(protocol: BenchProtocol, options: BenchOptions, io: CliIo): Promise<number> {
  let clients: BenchClients | undefined;
  try {
    const credentials = await resolveCredentials(options, io, protocol === 'kafka' ? 'kafka' : 'mqtt');
    clients = new BenchClients(options, credentials, io);
    const load = new LoadGenerator({
      records: options.records,
      size: options.size,
      rate: options.rate,
      interrupted: io.interrupted,
      progress: (arrived) => io.progress?.(`${arrived} of ${options.records}`),
    });
    const result = await load.run(await clients.open(protocol, load)).finally(() => io.progress?.(''));
    io.out(formatResult(protocol, options, result));
    const isComplete = result.arrived === options.records;
    return isComplete || io.interrupted?.aborted === true ? EXIT.done : EXIT.failed;
  } catch (error) {
    io.err(`${error instanceof Error ? error.message : error}\n`);
    return error instanceof CommandError ? error.exitCode : EXIT.failed;
  } finally {
    clients?.close();
  }
}

class BenchClients {
  readonly #options: BenchOptions;
  readonly #credentials: Credentials;
  readonly #io: CliIo;
  readonly #closers: (() => void)[] = [];

  constructor(options: BenchOptions, credentials: Credentials, io: CliIo) {
    this.#credentials = credentials;
    this.#options = options;
    this.#io = io;
  }

  /** Connects the receiver before the sender, so that it misses no record. */
  async open(protocol: BenchProtocol, load: LoadGenerator): Promise<Sender> {
    const { topic, size, qos } = this.#options;
    if (protocol === 'mqtt') {
      await mqttReceiver(await this.#connectMqtt(load), topic, qos, load);
    } else {
      const kafkaTopic =
        protocol === 'kafka'
          ? topic
          : (this.#options.kafkaTopic ?? topic.split('/').find((level) => level !== ''));
      await this.#connectKafka((address) => kafkaReceiver(address, kafkaTopic ?? topic, load));
      if (protocol === 'kafka') return this.#connectKafka((address) => kafkaSender(address, topic, size));
    }
    return mqttSender(await this.#connectMqtt(load), topic, qos);
  }

  close(): void {
    for (const close of this.#closers.splice(0)) close();
  }

  async #connectMqtt(load: LoadGenerator): Promise<MqttClient> {
    const client = await connectMqtt(this.#options, this.#credentials, this.#io);
    failOnDisconnect(client, load);
    this.#closers.push(() => client.end(true));
    return client;
  }

  async #connectKafka<Client extends { close(): void }>(
    open: (target: KafkaTarget) => Promise<Client>,
  ): Promise<Client> {
    const text = this.#options.kafka ?? this.#io.environment['POLYLOG_KAFKA'] ?? DEFAULT_KAFKA_ADDRESS;
    const address = parseHostPort(text);
    if (address === undefined)
      throw new CommandError(
        `Invalid Kafka address "${text}". Use host:port, such as ${DEFAULT_KAFKA_ADDRESS}.`,
        EXIT.usage,
      );
    try {
      const usesTls = this.#options.tls ?? this.#credentials.tls !== undefined;
      const client = await open({ ...address, usesTls, credentials: this.#credentials });
      this.#closers.push(() => client.close());
      return client;
    } catch (error) {
      const { code } = error as { code?: string };
      if (code === undefined) throw error;
      throw new CommandError(
        `${text} cannot be reached: ${describeConnectionError(error)}`,
        EXIT.unreachable,
      );
    }
  }
}

/** Parses `host:port` or `[ipv6]:port`. */
function parseHostPort(text: string): Pick<KafkaTarget, 'host' | 'port'> | undefined {
  const [, ipv6Host, plainHost, port] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = ipv6Host ?? plainHost;
  return host === undefined || Number(port) > 65_535 ? undefined : { host, port: Number(port) };
}

function formatResult(
  protocol: BenchProtocol,
  { output, size, qos, rate }: BenchOptions,
  result: LoadResult,
): string {
  const lost = result.sent - result.arrived;
  const isMqtt = protocol !== 'kafka';
  if (output === 'json')
    return `${JSON.stringify({ protocol, size, ...(isMqtt ? { qos } : {}), rate: rate ?? null, ...result, lost })}\n`;
  return [
    `${protocol}: ${result.arrived} records of ${size} bytes${isMqtt ? `, QoS ${qos}` : ''} in ${result.seconds} s`,
    `${result.recordsPerSecond} records/s`,
    `${result.megabytesPerSecond} MB/s`,
    `p50 ${result.p50Ms ?? '-'} ms`,
    `p99 ${result.p99Ms ?? '-'} ms`,
    `max ${result.maxMs ?? '-'} ms${lost > 0 ? ` · ${lost} lost` : ''}\n`,
  ].join(' · ');
}
