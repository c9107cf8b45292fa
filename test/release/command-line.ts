// Commands, flags and the JSON fields that commands print.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { Command } from 'commander';
import { runCommandLine } from '../../src/cli/program.ts';
import type { HubProcess } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { connectMqtt } from './application.ts';
import { unpackFixture } from './data-archive.ts';
import { buildGraph, type Edge, listGraph, type NameGraph } from './name-graph.ts';
import { memberEdges } from './runtime-members.ts';
import { MQTT5_SESSION, PRODUCER_OPTIONS, PUBLISH_PROPERTIES } from './sample-data.ts';

/** Runs `polylog <line>` in this process and returns its standard output. */
export async function runCommand(line: string, directory: string, expectedExitCode = 0): Promise<string> {
  let stdout = '';
  let stderr = '';
  const exitCode = await runCommandLine(line.split(' '), {
    out: (text) => {
      stdout += text;
    },
    write: async (text) => {
      stdout += text;
      return true;
    },
    err: (text) => {
      stderr += text;
    },
    input: Readable.from([Buffer.from('value\n')]),
    environment: {},
    workingDirectory: directory,
  });
  assert.equal(exitCode, expectedExitCode, `polylog ${line} exited with ${exitCode}: ${stdout}${stderr}`);
  return stdout;
}

/** Reads commander's command tree rather than the help text, which omits hidden flags and may be reworded. */
export async function commandsAndFlags(directory: string): Promise<NameGraph> {
  const { parseAsync } = Command.prototype;
  const commands: Edge<string[]>[] = [];
  Command.prototype.parseAsync = async function (this: Command) {
    commands.push(...describeCommand(this, this.name()));
    return this;
  };
  try {
    await runCommand('--help', directory);
  } finally {
    Command.prototype.parseAsync = parseAsync;
  }
  return listGraph(commands);
}

function describeCommand(command: Command, path: string): Edge<string[]>[] {
  const help = command.createHelp();
  const withChoices = (name: string | undefined, choices: string[] = []) =>
    name === undefined ? [] : [name, ...choices.map((choice) => `${name}=${choice}`)];
  const names = [
    ...[...command.options, ...help.visibleOptions(command)].flatMap(({ short, long, argChoices }) => [
      ...withChoices(short),
      ...withChoices(long, argChoices),
    ]),
    ...command.registeredArguments.flatMap(({ argChoices }, index) => withChoices(`<${index}>`, argChoices)),
  ];
  const children = [...new Set([...command.commands, ...help.visibleCommands(command)])].flatMap((child) =>
    [child.name(), ...child.aliases()].flatMap((name) => describeCommand(child, `${path} ${name}`)),
  );
  return [[path, names], ...children];
}

/** In order: later commands remove what earlier ones show. */
const ADMIN_COMMANDS = [
  'health',
  'reload',
  'topics create orders --config retention.ms=60000',
  'topics alter orders --config retention.ms=-1',
  'topics add-partitions orders 2',
  'produce orders --key k --header a=b --partition 0',
  'topics list',
  'topics describe orders',
  'offsets orders --at earliest',
  'consume orders',
  'consume plant',
  'groups list',
  'groups describe billing',
  'groups reset idle --to earliest --topic orders',
  'groups delete idle',
  'transactions list',
  'transactions describe open',
  'transactions abort open',
  'clients list',
  'clients show version-5',
  'sessions list',
  'sessions show version-5',
  'clients kick version-5',
  'sessions delete version-5',
  'retained list',
  'retained clear plant/#',
  'mapping list',
  'mapping resolve site/a/b',
  'mapping resolve site/+/b',
  'mapping resolve site-a --record --key site/a/b',
  'topics delete orders',
];

/** Runs every command that prints JSON. `directory` holds the hub's polylog.toml. */
export async function commandOutput(hub: HubProcess, directory: string): Promise<NameGraph> {
  const outputs: Edge<unknown>[] = [];
  const collect = async (line: string, flags: string, exitCode = 0) => {
    const stdout = await runCommand(`${line} ${flags}`, directory, exitCode);
    for (const json of stdout.trim().split('\n')) outputs.push([`${line}: `, JSON.parse(json)]);
  };
  const mqtt = `--url mqtt://127.0.0.1:${hub.mqttPort}`;
  const kafka = `--kafka 127.0.0.1:${hub.kafkaPort}`;

  const disconnect = await connectClients(hub);
  try {
    await collect('sub plant/#', `--output json --count 1 ${mqtt}`);
    for (const line of ADMIN_COMMANDS) await collect(line, `--output json --admin ${hub.adminUrl}`);
  } finally {
    await disconnect();
  }
  for (const [name, flags] of Object.entries({ kafka, mqtt, bridge: `${kafka} ${mqtt}` })) {
    await collect(`bench ${name}`, `--output json --records 1 ${flags}`);
  }

  writeFileSync(join(directory, 'misspelled.toml'), '[server]\ndata_dri = "data"\n');
  await collect('check', '--output json --config misspelled.toml', 1);
  await collect('check --print', '--output json');

  unpackFixture('6687b7e', 'clean-stop', join(directory, 'offline'));
  await collect('log dump', 'offline orders');
  await collect('log dump', 'offline orders --batches');
  corruptSegment(join(directory, 'offline', 'topics', 'orders', '1'));
  await collect('log verify', 'offline orders --output json', 1);
  return buildGraph(outputs, memberEdges);
}

/** Gives the commands something to show: a session, a retained message, groups and an open transaction. */
async function connectClients(hub: HubProcess): Promise<() => Promise<unknown>> {
  const client = await connectMqtt(`mqtt://127.0.0.1:${hub.mqttPort}`, MQTT5_SESSION);
  await client.subscribeAsync('plant/#', { qos: 1 });
  const properties = { ...PUBLISH_PROPERTIES, messageExpiryInterval: 3600, payloadFormatIndicator: true };
  await client.publishAsync('plant/1', 'on', { qos: 1, retain: true, properties });
  await client.messages.next();

  const kafka = kafkajsOn(hub.kafkaPort);
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic: 'plant' });
  await consumer.run({ autoCommit: false, eachMessage: async () => {} });
  await consumer.commitOffsets([{ topic: 'plant', partition: 0, offset: '0' }]);

  const producer = kafka.producer({ ...PRODUCER_OPTIONS, transactionalId: 'open' });
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'payments', messages: [{ value: 'open' }] });
  return () => Promise.all([client.endAsync(true), consumer.disconnect(), producer.disconnect()]);
}

function corruptSegment(partitionDirectory: string): void {
  const path = join(
    partitionDirectory,
    readdirSync(partitionDirectory)
      .sort()
      .find((name) => name.endsWith('.log'))!,
  );
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(path, bytes);
}
