// Runs a load against a broker, using the C generators in load/ or Apache Kafka's performance tools.
import { join } from 'node:path';
import { Child, isInstalled, run } from '../helpers/child.ts';
import { javaArguments } from '../interop/java.ts';
import { kafkaToolJars, prepareKafkaTools } from '../interop/kafka-tools.ts';
import type { Broker } from './peers.ts';
import { type Generator, type Load, type Result, SECONDS_MAX } from './scenario.ts';

export interface LoadRun {
  readonly broker: Broker;
  readonly topic: string;
  readonly records: number;
}

const PROGRAMS = ['kafka-load', 'transaction-load', 'mqtt-load'] as const;
/** Long enough for the 30-minute load. */
const TIMEOUT_MS = 2_400_000;

export class Generators {
  readonly #directory: string;
  readonly #scale: number;
  #compilerProblem: string | undefined;
  #javaProblem: string | undefined;

  /**
   * @param directory output directory for the compiled generators
   * @param scale multiplies the time limit of a run, which is rounded up to whole seconds
   */
  constructor(directory: string, scale = 1) {
    this.#directory = directory;
    this.#scale = scale;
  }

  async build(): Promise<void> {
    this.#javaProblem = await prepareKafkaTools();
    if (!(await isInstalled('cc'))) {
      this.#compilerProblem = 'the load generators need a C compiler, but cc was not found';
      return;
    }
    await this.#compile([]);
  }

  /** Builds only the C generators. */
  static async withoutJava(directory: string): Promise<Generators> {
    const generators = new Generators(directory);
    await generators.#compile([]);
    return generators;
  }

  /** Builds C generators that connect with TLS. Needs OpenSSL's headers. */
  static async withTls(directory: string, scale: number): Promise<Generators> {
    const generators = new Generators(directory, scale);
    await generators.#compile(['-DWITH_TLS', '-lssl']);
    return generators;
  }

  async #compile(flags: readonly string[]): Promise<void> {
    for (const name of PROGRAMS) {
      const source = join(import.meta.dirname, 'load', `${name}.c`);
      await run('cc', ['-std=gnu23', '-O2', '-o', join(this.#directory, name), source, ...flags]);
    }
  }

  /** Returns the reason why the generator is unavailable, or undefined. */
  missing(generator: Generator): string | undefined {
    const isJava = generator === 'producer-perf' || generator === 'consumer-perf';
    return isJava ? this.#javaProblem : this.#compilerProblem;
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
    if (generator === 'producer-perf') return producerPerf(args, loadRun);
    if (generator === 'consumer-perf') return consumerPerf(args, loadRun);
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

const perfTool = async (className: string, args: readonly string[]): Promise<string> => {
  const jvmArgs = javaArguments([join(kafkaToolJars, '*')], className, args, ['-Xms512m', '-Xmx512m']);
  return (await run('java', jvmArgs, { timeoutMs: TIMEOUT_MS })).toString();
};

/** Parses the last line: `1000000 records sent, 480000.0 records/sec (45.8 MB/sec), …, 12 ms 99th, …`. */
async function producerPerf(args: readonly string[], { broker, topic, records }: LoadRun): Promise<Result> {
  const output = await perfTool('org.apache.kafka.tools.ProducerPerformance', [
    ...['--topic', topic, '--num-records', `${records}`, '--throughput', '-1', ...args],
    ...['--bootstrap-server', `127.0.0.1:${broker.kafkaPort}`],
  ]);
  const rate = [...output.matchAll(/records sent, ([\d.]+) records\/sec/g)].at(-1)?.[1];
  if (rate === undefined) throw new Error(`unexpected producer-perf output: ${output}`);
  return { records, recordsPerSecond: Math.round(Number(rate)) };
}

/**
 * Parses the CSV line: start, end, MB, MB/s, records, records/s, rebalance ms, fetch ms, fetch MB/s, fetch records/s.
 */
async function consumerPerf(args: readonly string[], { broker, topic, records }: LoadRun): Promise<Result> {
  const output = await perfTool('org.apache.kafka.tools.ConsumerPerformance', [
    ...['--topic', topic, '--num-records', `${records}`, '--timeout', '60000', ...args],
    ...['--bootstrap-server', `127.0.0.1:${broker.kafkaPort}`],
  ]);
  const numbers = output.trim().split('\n').at(-1)?.split(',') ?? [];
  const seen = Number(numbers[4]);
  const rate = Number(numbers[9]);
  if (!(seen > 0 && rate > 0)) throw new Error(`unexpected consumer-perf output: ${output}`);
  return { records: seen, recordsPerSecond: Math.round(rate) };
}
