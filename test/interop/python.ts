// Creates one Python virtual environment per package set under node_modules/.cache.
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { Child, isInstalled, run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from './cache.ts';

interface Environment {
  readonly directory: string;
  readonly packages: readonly string[];
}

const msgpack: Environment = {
  directory: join(cacheDirectory, 'python-log-reader'),
  packages: ['msgpack==1.2.4', 'zstandard==0.26.0'],
};
const kafka: Environment = {
  directory: join(cacheDirectory, 'python-kafka'),
  packages: [
    'kafka-python==3.0.13',
    'confluent-kafka==2.17.0',
    'aiokafka==0.15.0',
    // Compression codecs for kafka-python and aiokafka.
    'cramjam==2.16.1',
    'python-snappy==0.7.3',
    'lz4==4.4.5',
    'zstandard==0.26.0',
  ],
};

const serializers: Environment = {
  directory: join(cacheDirectory, 'python-serializers'),
  packages: ['confluent-kafka[avro,json,protobuf]==2.17.0', 'protobuf==7.37.1'],
};

const mqtt: Environment = { directory: join(cacheDirectory, 'python-mqtt'), packages: ['paho-mqtt==2.2.1'] };

const parquet: Environment = {
  directory: join(cacheDirectory, 'python-parquet'),
  packages: ['duckdb==2.0.1', 'duckdb-cli==2.0.1', 'pyarrow==27.0.0', 'pandas==3.1.2', 'polars==2.2.0'],
};

const spark: Environment = { directory: join(cacheDirectory, 'python-spark'), packages: ['pyspark==4.3.0'] };

/** Returns the reason if Python is unavailable. */
export const preparePython = (): Promise<string | undefined> => prepare(msgpack);
export const preparePythonWithKafka = (): Promise<string | undefined> => prepare(kafka);
export const preparePythonWithSerializers = (): Promise<string | undefined> => prepare(serializers);
export const preparePythonWithParquet = (): Promise<string | undefined> => prepare(parquet);
export const preparePythonWithSpark = async (): Promise<string | undefined> =>
  (await isInstalled('java')) ? prepare(spark) : 'java is not installed';
export const preparePythonWithMqtt = (): Promise<string | undefined> => prepare(mqtt);

/** Runs a script and returns its stdout. Uses the interpreter directly, because renaming a venv breaks its scripts. */
export const python = (script: string, args: readonly string[]): Promise<Buffer> =>
  run(interpreterOf(msgpack.directory), [script, ...args]);
export const pythonWithKafka = (script: string, args: readonly string[]): Promise<Buffer> =>
  run(interpreterOf(kafka.directory), [script, ...args]);
export const pythonWithSerializers = (script: string, args: readonly string[]): Promise<Buffer> =>
  run(interpreterOf(serializers.directory), [script, ...args]);
export const pythonWithParquet = (script: string, args: readonly string[]): Promise<Buffer> =>
  run(interpreterOf(parquet.directory), [script, ...args]);
export const pythonWithSpark = (script: string, args: readonly string[]): Promise<Buffer> =>
  run(interpreterOf(spark.directory), [script, ...args], { timeoutMs: 300_000 });
export const duckdbProgram = (): string =>
  globSync(join(parquet.directory, 'lib/*/site-packages/duckdb_cli/duckdb'))[0] ?? 'false';
/** Empty if the readers are not installed. */
export const parquetPythonPackages = (): string =>
  globSync(join(parquet.directory, 'lib/*/site-packages'))[0] ?? '';
export const mqttPythonInterpreter = (): string => interpreterOf(mqtt.directory);
export const kafkaPythonInterpreter = (): string => interpreterOf(kafka.directory);

export const startPythonWithMqtt = (script: string, args: readonly string[], timeoutMs: number): Child =>
  new Child(interpreterOf(mqtt.directory), [script, ...args], { timeoutMs });

async function prepare({ directory, packages }: Environment): Promise<string | undefined> {
  if (!(await isInstalled('python3'))) return 'python3 is not installed';
  return ensureCached(directory, async (partial) => {
    const venv = await new Child('python3', ['-m', 'venv', partial], { timeoutMs: 300_000 }).finished;
    if (venv.code !== 0) return `python3 -m venv failed: ${lastLine(venv.stdout, venv.stderr)}`;
    const pip = ['-m', 'pip', 'install', '--quiet', '--disable-pip-version-check', ...packages];
    const installed = await new Child(interpreterOf(partial), pip, { timeoutMs: 300_000 }).finished;
    if (installed.code === 0) return undefined;
    return `pip could not install ${packages.join(', ')}: ${lastLine(installed.stdout, installed.stderr)}`;
  });
}

function interpreterOf(directory: string): string {
  return join(directory, 'bin', 'python3');
}

function lastLine(stdout: Buffer, stderr: Buffer): string {
  return `${stdout}${stderr}`.trim().split('\n').at(-1) ?? '';
}
