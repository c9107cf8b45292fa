// Real clients send a reading every second through each passing fault, in real time. None of them repeats a refused one.
import { deepEqual, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { TestHub } from '../helpers/hub.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { PASSING_FAULTS } from '../helpers/passing-faults.ts';
import { until } from '../helpers/wait.ts';
import type { InteropCase } from './case.ts';
import { javaCommand } from './java.ts';
import { kafkaPythonInterpreter, mqttPythonInterpreter } from './python.ts';

const SCRIPT = join(import.meta.dirname, 'clients', 'python-lines.py');
const WAIT_MS = 90_000;

interface Sender {
  send(value: string): unknown;
  stop(): unknown;
  /** The readings that the client itself sent ahead of older ones. */
  readonly overtaking?: ReadonlySet<string>;
}

const SENDERS: Record<string, (hub: TestHub, key: string) => Sender | Promise<Sender>> = {
  'paho-3': ({ mqttPort }, key) => program(mqttPythonInterpreter(), SCRIPT, 'paho-3', `${mqttPort}`, key),
  'paho-5': ({ mqttPort }, key) => program(mqttPythonInterpreter(), SCRIPT, 'paho-5', `${mqttPort}`, key),
  libmosquitto: ({ mqttPort }, key) => mosquittoPub(mqttPort, key),
  librdkafka: ({ kafkaPort }, key) =>
    program(kafkaPythonInterpreter(), SCRIPT, 'librdkafka', `${kafkaPort}`, key),
  java: ({ kafkaPort }, key) => program(...javaCommand('LineProducer'), `${kafkaPort}`, key),
  async 'mqtt-js'({ mqttPort }, key) {
    const client = await mqttJsOn(mqttPort, 5, { reconnectPeriod: 1000 });
    client.on('error', () => {});
    // A retained message on a new topic is the only publish that a memory shortage holds back.
    return {
      send: (value) => client.publish(`${key}/${value}`, value, { qos: 1, retain: true }),
      stop: () => client.end(true),
    };
  },
};

export const passingFaultCases: InteropCase[] = Object.entries(PASSING_FAULTS).map(([fault, start]) => ({
  name: `passing faults: Paho, MQTT.js, libmosquitto, librdkafka and the Java client lose nothing to ${fault}`,
  needs: ['python-mqtt', 'python-kafka', 'mosquitto_pub', 'java-clients'],
  timeoutMs: 240_000,
  async run() {
    const faulty = await start('');
    const { hub } = faulty;
    const senders: Sender[] = [];
    const sent: string[] = [];
    const send = (): void => {
      sent.push(`${sent.length}`);
      for (const sender of senders) sender.send(sent.at(-1)!);
    };
    const expectStored = () =>
      until('every reading is stored', () => checkStored(hub, senders, sent), WAIT_MS);
    try {
      const { topics, cluster } = hub.broker.hub;
      await topics.create({
        name: 'plant',
        partitions: 3,
        replicationFactor: cluster.nodes().length,
        config: {},
      });
      for (const [name, open] of Object.entries(SENDERS)) senders.push(await open(hub, `plant/${name}`));
      send();
      await expectStored();
      faulty.begin();
      const timer = setInterval(send, 1000);
      await faulty.end().finally(() => clearInterval(timer));
      send();
      await expectStored();
      ok(faulty.hasStruck());
      return `${sent.length * senders.length} readings`;
    } finally {
      for (const sender of senders) sender.stop();
      await faulty.stop();
    }
  },
}));

async function checkStored(
  { adminUrl }: TestHub,
  senders: readonly Sender[],
  sent: readonly string[],
): Promise<void> {
  const response = await fetch(`${adminUrl}/api/v1/topics/plant/records?from=earliest&limit=10000`);
  const records = (await response.text())
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  for (const [index, name] of Object.keys(SENDERS).entries()) {
    const own = records.filter(({ key }) => key?.startsWith(`plant/${name}`));
    const values = [...new Set(own.map(({ value }) => value))];
    // The listing has the order of the log only within a partition.
    if (own.some(({ partition }) => partition !== own[0].partition)) values.sort((a, b) => a - b);
    const isOrdered = (value: string) => !senders[index]!.overtaking?.has(value);
    deepEqual({ [name]: new Set(values) }, { [name]: new Set(sent) });
    deepEqual({ [name]: values.filter(isOrdered) }, { [name]: sent.filter(isOrdered) });
  }
}

/** libmosquitto sends new messages while it waits for CONNACK, and resends older ones afterwards. Its log shows which. */
function mosquittoPub(port: number, key: string): Sender {
  const sender = program(
    'stdbuf',
    ...`-oL mosquitto_pub -d -h 127.0.0.1 -p ${port} -V 5 -q 1 -l -t ${key}`.split(' '),
  );
  const overtaking = new Set<string>();
  let onConnection: number[] = [];
  createInterface(sender.output).on('line', (line) => {
    if (line.includes('sending CONNECT')) onConnection = [];
    const packetId = /sending PUBLISH .* m(\d+),/.exec(line)?.[1];
    if (packetId === undefined) return;
    const reading = Number(packetId) - 1;
    for (const earlier of onConnection) if (earlier > reading) overtaking.add(`${earlier}`);
    onConnection.push(reading);
  });
  return { ...sender, overtaking };
}

/** Starts a program that sends each line of its input. */
function program(command: string, ...args: string[]) {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'ignore'] });
  // A program that has ended shows as missing readings.
  child.stdin.on('error', () => {});
  return {
    output: child.stdout.resume(),
    send: (value: string) => child.stdin.write(`${value}\n`),
    stop: () => child.kill('SIGKILL'),
  };
}
