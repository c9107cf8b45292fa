// A fleet of offline devices that each get the same number of commands, and the cost of reading one device's commands.
import { equal } from 'node:assert/strict';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { cpuMicroseconds } from './measured-hub.ts';
import { inParallel, MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';
import { transferredBytes } from './process-usage.ts';

const COMMAND_BYTES = 64;
const IN_FLIGHT = 1000;
const SOCKETS_PER_TURN = 100;
const CONNECT_ATTEMPTS = 10;
const RECONNECT_DELAY_MS = 1000;
const KAFKA_BATCH_RECORDS = 5000;

/** The Kafka batches have a fixed, old timestamp. */
export const NO_RETENTION = '[topics.config]\n"retention.ms" = -1\n';

const topicOf = (device: number) => `site/s${device % 100}/d${device}/cmd`;

/** The devices take turns with these shapes. */
const filterOf = (device: number) =>
  [topicOf(device), `site/s${device % 100}/d${device}/#`, `+/+/d${device}/cmd`, `site/+/d${device}/#`][
    device % 4
  ]!;

/** Includes sockets, but not the tables that LevelDB maps into memory. */
const bytesRead = (pid: number) => transferredBytes(pid).read;

export class OfflineFleet {
  readonly devices: number;
  readonly commands: number;
  #usedDevices = 0;
  #failedConnects = 0;

  constructor(devices: number, commands: number) {
    this.devices = devices;
    this.commands = commands;
  }

  subscribe(port: number, count = this.devices): Promise<void> {
    return inParallel(count, 50, async (at) => {
      const connection = await this.#connect(port, this.#deviceAt(at));
      await connection.subscribe([filterOf(this.#deviceAt(at))]);
      await connection.disconnect();
    });
  }

  async publish(port: number, rounds = this.commands): Promise<void> {
    const backend = await MqttConnection.open(port, { clientId: 'backend' });
    const round = publishesOf(this.devices, topicOf, COMMAND_BYTES);
    for (let sent = 0; sent < rounds; sent++)
      await publishAll({ publishers: [backend], subscribers: [] }, round, IN_FLIGHT);
    await backend.disconnect();
  }

  /** Sends the commands in Kafka batches of up to 0.6 MB. */
  async produce(port: number, rounds = this.commands): Promise<void> {
    const kafka = await RawKafka.connect(port);
    await kafka.ensureTopic('site');
    const value = Buffer.alloc(COMMAND_BYTES, 'x');
    const records = Array.from({ length: this.devices }, (_, device) => ({
      key: Buffer.from(topicOf(device)),
      value,
      headers: [],
    }));
    const batches = [];
    while (records.length > 0) batches.push(recordBatch(records.splice(0, KAFKA_BATCH_RECORDS)));
    for (let sent = 0; sent < rounds; sent++)
      for (const batch of batches) await kafka.produce('site', 0, batch);
    kafka.close();
  }

  /** Lets further devices return, or replays their commands. The CPU time is per device, and the bytes are per message. */
  async measure(
    how: 'return' | 'replay',
    { pid, mqttPort }: { pid: number; mqttPort: number },
    count: number,
    concurrency = 1,
  ) {
    const [cpuBefore, bytesBefore] = [cpuMicroseconds(pid), bytesRead(pid)];
    let turn = Promise.resolve();
    await inParallel(count, concurrency, async (at) => {
      // Opening all sockets in one turn would delay the first CONNECT beyond `mqtt.connect_timeout`.
      if (at % SOCKETS_PER_TURN === 0) turn = turn.then(() => nextTurn());
      await turn;
      const device = this.#deviceAt(this.#usedDevices++);
      const connection = await (how === 'return'
        ? this.#connect(mqttPort, device, concurrency > 1 ? CONNECT_ATTEMPTS : 1)
        : MqttConnection.open(mqttPort, { clientId: '' }));
      if (how === 'replay') await connection.subscribe([`$replay/earliest/${filterOf(device)}`]);
      const complete = new Promise<void>((resolve) => {
        connection.onProgress = () => connection.received >= this.commands && resolve();
        connection.onProgress();
      });
      await Promise.race([complete, connection.whenLost()]);
      await connection.disconnect();
      equal(connection.received, this.commands);
    });
    return {
      cpuMs: (cpuMicroseconds(pid) - cpuBefore) / 1000 / count,
      readKiB: (bytesRead(pid) - bytesBefore) / 1024 / count / this.commands,
      failedConnects: this.#failedConnects,
    };
  }

  /** A prime multiplier scatters the devices over the log. */
  #deviceAt(at: number): number {
    return (at * 7919) % this.devices;
  }

  /** A whole fleet needs several attempts if it overflows the accept queue or outwaits the hub's deadline for CONNACK. */
  async #connect(port: number, device: number, attempts = 1): Promise<MqttConnection> {
    const options = { clientId: `d${device}`, resumesSession: true, expirySeconds: 86_400 };
    for (let attempt = 1; ; attempt++) {
      const startMs = performance.now();
      try {
        return await MqttConnection.open(port, options);
      } catch (error) {
        if (attempt === attempts) throw error;
        if (this.#failedConnects++ % 1000 === 0)
          process.stderr.write(`No CONNACK after ${Math.round(performance.now() - startMs)} ms: ${error}\n`);
        await delay(RECONNECT_DELAY_MS);
      }
    }
  }
}
