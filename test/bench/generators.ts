// Runs a load against a broker, using the C generators in load/.
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import type { Broker } from './peers.ts';
import { type Load, type Result, SECONDS_MAX } from './scenario.ts';

export interface LoadRun {
  readonly broker: Broker;
  readonly topic: string;
  readonly records: number;
}

const PROGRAMS = ['kafka-load', 'mqtt-load'] as const;
/** Long enough for the 30-minute load. */
const TIMEOUT_MS = 2_400_000;

export class Generators {
  readonly #directory: string;
  readonly #scale: number;

  /**
   * @param directory output directory for the compiled generators
   * @param scale multiplies the time limit of a run, which is rounded up to whole seconds
   */
  constructor(directory: string, scale = 1) {
    this.#directory = directory;
    this.#scale = scale;
  }

  static async build(directory: string, scale = 1): Promise<Generators> {
    const generators = new Generators(directory, scale);
    await generators.#compile();
    return generators;
  }

  async #compile(): Promise<void> {
    for (const name of PROGRAMS) {
      const source = join(import.meta.dirname, 'load', `${name}.c`);
      await run('cc', ['-std=gnu23', '-O2', '-o', join(this.#directory, name), source]);
    }
  }

  async run(load: Load, loadRun: LoadRun): Promise<Result> {
    const { receiver } = load;
    if (receiver === undefined) return this.#runOne(load, loadRun);
    // The receiver prints "ready", then its result.
    const listening = this.start(receiver, loadRun);
    await listening.waitFor(/^ready$/m);
    await this.#runOne(load, loadRun, false);
    const { code, stdout, stderr } = await listening.finished;
    if (code !== 0) throw failure(receiver, stderr);
    return JSON.parse(stdout.toString().replace('ready\n', '')) as Result;
  }

  async #runOne({ generator, args }: Load, loadRun: LoadRun, isTimeLimited = true): Promise<Result> {
    const { code, stdout, stderr } = await this.start({ generator, args }, loadRun, isTimeLimited).finished;
    if (code !== 0) throw failure({ generator, args }, stderr);
    return JSON.parse(stdout.toString()) as Result;
  }

  /**
   * Starts a generator, which prints its result on exit. The caller must await or kill it.
   * @param isTimeLimited stop an unthrottled load at the scaled time limit; must be false if a receiver expects every record
   */
  start(
    { generator, args }: Pick<Load, 'generator' | 'args'>,
    loadRun: LoadRun,
    isTimeLimited = false,
  ): Child {
    const { broker, topic, records } = loadRun;
    const isMqtt = generator === 'mqtt-load';
    const port = isMqtt ? broker.mqttPort : broker.kafkaPort;
    if (port === undefined) throw new Error(`${broker.name} has no port for ${generator}`);
    const needsLimit = isTimeLimited && !args.includes('--rate') && !args.includes('--seconds');
    const limit = needsLimit ? ['--seconds', `${Math.ceil(SECONDS_MAX * this.#scale)}`] : [];
    const allArgs = [
      ...['--port', `${port}`, '--pid', `${broker.pid}`, '--topic', topic, ...limit],
      ...[isMqtt ? '--messages' : '--records', `${records}`, ...args],
    ];
    return new Child(join(this.#directory, generator), allArgs, { timeoutMs: TIMEOUT_MS });
  }
}

function failure({ generator, args }: Pick<Load, 'generator' | 'args'>, stderr: Buffer): Error {
  const output = stderr.length > 0 ? stderr.toString().trim() : 'timed out';
  return new Error(`${generator} ${args.join(' ')}: ${output}`);
}
