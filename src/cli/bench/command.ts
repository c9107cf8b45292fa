import { InvalidArgumentError } from 'commander';
import { outputOption, parseInteger } from '../arguments.ts';
import { addCredentialOptions, mechanismOption } from '../credentials/options.ts';
import { addCommandGroup, type CommandLine } from '../subcommands.ts';
import type { BenchOptions, BenchProtocol } from './run.ts';

const RECORDS_MAX = 10_000_000;
/** Every payload starts with a run ID and a timestamp. */
const PAYLOAD_BYTES_MIN = 16;
const PAYLOAD_BYTES_MAX = 512 * 1_024;
const RECORDS_PER_SECOND_MAX = 10_000_000;

const EXAMPLES = `
Examples:
  polylog bench kafka                                     as fast as batches are acknowledged
  polylog bench mqtt --qos 0 --records 200000 --size 64
  polylog bench bridge --rate 1000 --records 10000        MQTT in, Kafka out: latency at a fixed rate
  polylog bench kafka --output json | jq .recordsPerSecond

One process sends and receives every record. Latency runs from the scheduled send time to arrival.
Without --rate it is mostly queueing time, so measure latency at a rate that the hub sustains easily.
The records stay in the topic. Remove them with polylog topics delete bench.
`;

const DESCRIPTIONS: Readonly<Record<BenchProtocol, string>> = {
  kafka: 'produce with acks=all and fetch',
  mqtt: 'publish and subscribe',
  bridge: 'publish over MQTT, fetch over Kafka',
};

export function addBenchCommands(cli: CommandLine): void {
  const parent = addCommandGroup(
    cli,
    'bench',
    'measure the throughput and latency of a running hub',
    EXAMPLES,
  );
  for (const [protocol, description] of Object.entries(DESCRIPTIONS)) {
    const command = parent
      .command(protocol)
      .description(description)
      .option('--records <count>', 'number of records', integerInRange(1, RECORDS_MAX), 100_000)
      .option('--size <bytes>', 'payload size', integerInRange(PAYLOAD_BYTES_MIN, PAYLOAD_BYTES_MAX), 100)
      .option(
        '--rate <records>',
        'records per second (default: unlimited)',
        integerInRange(1, RECORDS_PER_SECOND_MAX),
      )
      .option('-t, --topic <topic>', 'topic to write to', 'bench')
      .addOption(outputOption('table'));
    if (protocol !== 'mqtt')
      command
        .option('--kafka <host:port>', 'Kafka listener (default: POLYLOG_KAFKA, else 127.0.0.1:9092)')
        .option('--tls', 'use TLS for Kafka (default: if a CA or certificate is given)')
        .option('--no-tls', 'do not use TLS for Kafka');
    if (protocol === 'bridge')
      command.option('--kafka-topic <topic>', 'topic to fetch (default: first level of the MQTT topic)');
    if (protocol !== 'kafka')
      command
        .option('--qos <level>', '0, 1 or 2', integerInRange(0, 2), 1)
        .option('--url <url>', 'MQTT listener (default: POLYLOG_MQTT, else mqtt://127.0.0.1:1883)');
    addCredentialOptions(command).addOption(mechanismOption());
    command.action(async (options: BenchOptions) => {
      const { bench } = await import('./run.ts');
      // `bench kafka` has no --qos option.
      cli.finish(await bench(protocol as BenchProtocol, { ...options, qos: options.qos ?? 1 }, cli.io));
    });
  }
}

function integerInRange(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = parseInteger(text);
    if (value < min || value > max) throw new InvalidArgumentError(`It must be between ${min} and ${max}.`);
    return value;
  };
}
