// The programs that load a hub beside its fleet. They run in their own processes, so that they do not delay the devices.
import { existsSync, readdirSync, statSync } from 'node:fs';
import { appendFile, mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { COMPRESSED_SEGMENT_BYTES_MAX } from '../../../storage/limits.ts';
import { Child, run } from '../../helpers/child.ts';
import type { HubProcess } from '../../helpers/hub-process.ts';
import { addressOf, LOOPBACK } from '../../helpers/ports.ts';
import { until } from '../../helpers/wait.ts';
import type { Generators } from '../generators.ts';

export const TIMEOUT_MS = 180_000;
const LINES_PER_WRITE = 10_000;

export interface Dataset {
  readonly name: string;
  readonly records: number;
  key(index: number): string;
  value(index: number): object;
}

export class BulkClients {
  readonly #hub: HubProcess;
  readonly #program: string;
  readonly #generators: Generators;
  readonly #options: { readonly workingDirectory: string; readonly timeoutMs: number };
  readonly #filledTopics = new Set<string>();

  constructor(hub: HubProcess, program: string, generators: Generators, directory: string) {
    this.#hub = hub;
    this.#program = program;
    this.#generators = generators;
    this.#options = { workingDirectory: directory, timeoutMs: TIMEOUT_MS };
  }

  run(program: string, ...args: string[]): Promise<Buffer> {
    return run(program, args, this.#options);
  }

  polylog(command: string): Promise<Buffer> {
    return this.run(process.execPath, this.#program, ...command.split(' '), '--admin', this.#hub.adminUrl);
  }

  get(path: string): Promise<Buffer> {
    return this.run('curl', '--silent', '--fail', `${this.#hub.adminUrl}/${path}`);
  }

  kcat(...args: string[]): Promise<Buffer> {
    return this.run('kcat', '-b', addressOf(this.#hub.kafkaPort), ...args);
  }

  async writeInput({ name, records, key, value }: Dataset): Promise<void> {
    const file = join(this.#options.workingDirectory, name);
    const line = (index: number) => `${key(index)}=${JSON.stringify(value(index))}\n`;
    function* chunks() {
      for (let first = 0; first < records; first += LINES_PER_WRITE)
        yield Array.from({ length: Math.min(LINES_PER_WRITE, records - first) }, (_, index) =>
          line(first + index),
        ).join('');
    }
    if (!existsSync(file)) await writeFile(file, chunks());
  }

  /** Does nothing if an earlier call has filled the topic. */
  async fill(topic: string, dataset: Dataset): Promise<void> {
    if (this.#filledTopics.has(topic)) return;
    this.#filledTopics.add(topic);
    await this.writeInput(dataset);
    await this.kcat('-P', '-t', topic, '-K', '=', '-l', dataset.name);
  }

  /** Adds a Parquet sink, waits until it has written the topic, and pauses it. */
  async archive(topic: string): Promise<void> {
    const home = dirname(this.#hub.dataDirectory);
    const lake = join(home, 'lake');
    await mkdir(lake);
    await appendFile(
      join(home, 'polylog.toml'),
      `\n[[sink]]\nname = "lake"\ntopics = ["${topic}"]\nurl = "file://${lake}"\n`,
    );
    // Starting the command would take a core from the fleet for longer than 1% of the run.
    const post = (path: string) =>
      this.run('curl', '--silent', '--fail', '-X', 'POST', `${this.#hub.adminUrl}/api/v1/${path}`);
    await post('config:reload');
    for (let query = ''; !JSON.parse(String(await post(`sinks/lake:flush${query}`))).isStored;)
      query = '?wait=again';
    await post('sinks/lake:pause');
  }

  /** Waits until every closed segment has shrunk. Each dataset compresses to less than half. */
  async awaitCompression(): Promise<void> {
    const { dataDirectory } = this.#hub;
    const segments = readdirSync(dataDirectory, { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.log'))
      .sort();
    const closed = segments.filter((path, index) => dirname(path) === dirname(segments[index + 1] ?? ''));
    const bytesOf = (path: string) =>
      statSync(join(dataDirectory, path), { throwIfNoEntry: false })?.size ?? 0;
    const isDone = () => closed.every((path) => bytesOf(path) < COMPRESSED_SEGMENT_BYTES_MAX / 2);
    await until('the closed segments are compressed', isDone, TIMEOUT_MS);
  }

  mqttLoad(messages: number, args: string): Promise<unknown> {
    return this.#generators.run(...this.#mqttLoad('feed/line/1', messages, `--qos 1 ${args}`));
  }

  /** Fills a topic, and waits until each of the QoS 0 subscribers has received every record. */
  async broadcast(topic: string, dataset: Dataset, subscribers: number): Promise<void> {
    const receiver = this.#generators.start(
      ...this.#mqttLoad(topic, dataset.records, `--qos 0 --publishers 0 --subscribers ${subscribers}`),
    );
    await receiver.waitFor(/^ready$/m);
    await this.fill(topic, dataset);
    await receiver.waitFor(new RegExp(`"delivered":${subscribers * dataset.records},`), TIMEOUT_MS);
  }

  #mqttLoad(topic: string, records: number, args: string): Parameters<Generators['run']> {
    return [
      { generator: 'mqtt-load', args: `--seconds ${TIMEOUT_MS / 1000} ${args}`.split(' ') },
      { broker: { ...this.#hub, name: 'hub', stop: async () => undefined }, topic, records },
    ];
  }

  /** Receives that many messages at QoS 0. */
  receive(filter: string, messages: number): Promise<Buffer> {
    return this.run('sh', ...this.#subscriberArguments(filter, '-C', `${messages}`));
  }

  /** Connects a QoS 0 subscriber, which runs at a low priority until it is killed. */
  async watch(filter: string): Promise<void> {
    const id = 'watcher';
    new Child('nice', ['sh', ...this.#subscriberArguments(filter, '-i', id)], this.#options);
    await until(`${id} has subscribed`, async () =>
      (await this.get(`api/v1/mqtt/clients/${id}`)).includes(JSON.stringify(filter)),
    );
  }

  #subscriberArguments(filter: string, ...args: string[]): string[] {
    const script = `exec mosquitto_sub -h ${LOOPBACK} -p ${this.#hub.mqttPort} "$@" > /dev/null`;
    return ['-c', script, 'sh', '-t', filter, ...args];
  }
}
