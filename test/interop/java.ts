// Fetches jars with Maven, compiles the programs in clients/java* into node_modules/.cache, and starts JVMs.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { Child, type ChildOptions, isInstalled, run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from './cache.ts';

/** The dependencies of a POM. */
export interface JarSet {
  readonly pom: string;
  /** Download directory. */
  readonly directory: string;
}

/** A source directory and its dependencies. */
interface Programs {
  readonly sources: string;
  readonly jars: JarSet;
}

const programsOf = (folder: string, jarsDirectory: string): Programs => {
  const sources = join(import.meta.dirname, 'clients', folder);
  return { sources, jars: { pom: join(sources, 'pom.xml'), directory: jarsDirectory } };
};

/** Kafka clients, Streams and Connect. POLYLOG_JAVA_LIBS may name a directory that already contains the jars. */
const kafka = programsOf('java', process.env['POLYLOG_JAVA_LIBS'] ?? join(cacheDirectory, 'kafka-java'));
const mqtt = programsOf('java-mqtt', join(cacheDirectory, 'mqtt-java'));
const avro = programsOf('java-avro', join(cacheDirectory, 'avro-java'));

/** Fetches the jars unless cached. Returns the reason if they are unavailable. */
export async function prepareJars({ pom, directory }: JarSet): Promise<string | undefined> {
  if (!(await isInstalled('java'))) return 'java is not installed (JDK 25 is needed)';
  return ensureCached(directory, async (partial) => {
    if (!(await isInstalled('mvn'))) return `mvn is not installed, and ${directory} holds no jars`;
    const copy = ['-q', '-B', '-f', pom, 'dependency:copy-dependencies', `-DoutputDirectory=${partial}`];
    const { code, stdout, stderr } = await new Child('mvn', copy, { timeoutMs: 300_000 }).finished;
    if (code === 0) return undefined;
    return `Maven could not fetch the jars: ${`${stdout}${stderr}`.trim().split('\n')[0] ?? ''}`;
  });
}

/** Compiles clients/java. Returns the reason if a prerequisite is missing. */
export const prepareJavaClients = (): Promise<string | undefined> => preparePrograms(kafka);
/** Compiles clients/java-mqtt. Returns the reason if a prerequisite is missing. */
export const prepareMqttJava = (): Promise<string | undefined> => preparePrograms(mqtt);
/** Compiles clients/java-avro. Returns the reason if a prerequisite is missing. */
export const prepareAvroJava = (): Promise<string | undefined> => preparePrograms(avro);

async function preparePrograms(programs: Programs): Promise<string | undefined> {
  const problem = await prepareJars(programs.jars);
  if (problem !== undefined) return problem;
  if (!(await isInstalled('javac'))) return 'javac is not installed (JDK 25 is needed)';
  return ensureCached(classDirectory(programs), async (partial) => {
    const classPath = join(programs.jars.directory, '*');
    const files = javaFiles(programs).map((name) => join(programs.sources, name));
    const options = ['--release', '25', '-Xlint:all,-processing,-classfile'];
    const compile = [...options, '-cp', classPath, '-d', partial, ...files];
    const { code, stdout, stderr } = await new Child('javac', compile, { timeoutMs: 120_000 }).finished;
    if (code !== 0) throw new Error(`javac failed:\n${stdout}${stderr}`);
    return undefined;
  });
}

function javaFiles({ sources }: Programs): string[] {
  return readdirSync(sources)
    .filter((name) => name.endsWith('.java'))
    .sort();
}

/** The class directory, keyed by a hash of the sources. */
function classDirectory(programs: Programs): string {
  const hash = createHash('sha256');
  for (const name of javaFiles(programs))
    hash.update(name).update(readFileSync(join(programs.sources, name)));
  return join(cacheDirectory, `java-${hash.digest('hex').slice(0, 16)}`);
}

/** Builds the JVM arguments to run a class. Logging goes to stderr. */
export function javaArguments(
  classPath: readonly string[],
  className: string,
  args: readonly string[],
  // The optimising JIT does not pay off in a short-lived JVM.
  tuning: readonly string[] = ['-XX:TieredStopAtLevel=1', '-Xshare:auto', '-Xmx512m'],
): string[] {
  const logging = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn';
  return [...tuning, logging, '-cp', classPath.join(delimiter), className, ...args];
}

const programArguments = (programs: Programs, className: string, args: readonly string[]): string[] =>
  javaArguments([classDirectory(programs), join(programs.jars.directory, '*')], className, args);

/** Runs a class from clients/java or its jars and returns its stdout. */
export const runJava = (
  className: string,
  args: readonly string[],
  options?: ChildOptions,
): Promise<Buffer> => run('java', programArguments(kafka, className, args), options);

export const javaCommand = (className: string) =>
  ['java', ...programArguments(kafka, className, [])] as const;

export const startJava = (className: string, args: readonly string[], timeoutMs: number): Child =>
  new Child('java', programArguments(kafka, className, args), { timeoutMs });

/** Starts a class from clients/java-mqtt. */
export const startMqttJava = (className: string, args: readonly string[], timeoutMs: number): Child =>
  new Child('java', programArguments(mqtt, className, args), { timeoutMs });

/** Runs a class from clients/java-avro and returns its stdout. */
export const runAvroJava = (className: string, args: readonly string[]): Promise<Buffer> =>
  run('java', programArguments(avro, className, args));
