// Runs single-node Apache Kafka in a temporary directory as the reference broker. Maven fetches the jars unless
// POLYLOG_KAFKA_BROKER_LIBS names a directory that contains them.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { cacheDirectory } from './cache.ts';
import { type JarSet, javaArguments, prepareJars } from './java.ts';

const jars: JarSet = {
  pom: join(import.meta.dirname, 'kafka-broker', 'pom.xml'),
  directory: process.env['POLYLOG_KAFKA_BROKER_LIBS'] ?? join(cacheDirectory, 'kafka-broker'),
};
const oldJars: JarSet = {
  pom: join(import.meta.dirname, 'kafka-broker-2.8', 'pom.xml'),
  directory: join(cacheDirectory, 'kafka-broker-2.8'),
};

/** Returns the reason if the broker is unavailable. */
export const prepareKafkaBroker = (): Promise<string | undefined> => prepareJars(jars);
export const prepareOldKafkaBroker = (): Promise<string | undefined> => prepareJars(oldJars);

/** Test batches have a fixed, old timestamp, so Kafka's first retention check, 30 s after its start, would delete them. */
export const NO_RETENTION_CHECKS = { 'log.initial.task.delay.ms': 3_600_000 };

export const KAFKA_CLUSTER_ID = 'cG9seWxvZy1kaWZmZXJlbg';

/** For settings that name the ports. */
export interface BrokerLayout {
  readonly port?: number;
  readonly controllerPort?: number;
  /** Further arguments of kafka-storage format. */
  readonly formatArguments?: readonly string[];
}

export interface KafkaBroker {
  readonly port: number;
  readonly pid: number;
  stop(): Promise<void>;
}

/**
 * Resolves once the broker is listening. Its coordinators may still be loading.
 * @param jvmOptions replaces the defaults, which suit short-lived JVMs
 */
export async function startKafkaBroker(
  settings: Readonly<Record<string, string | number>>,
  jvmOptions?: readonly string[],
  layout: BrokerLayout = {},
): Promise<KafkaBroker> {
  const directory = temporaryDirectory();
  const { port = await freePort(), controllerPort = await freePort(), formatArguments = [] } = layout;
  const logs = join(directory.path, 'data');
  mkdirSync(logs);
  const properties = join(directory.path, 'server.properties');
  const lines = {
    'process.roles': 'broker,controller',
    'node.id': 1,
    'controller.quorum.voters': `1@127.0.0.1:${controllerPort}`,
    listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}`,
    'advertised.listeners': `PLAINTEXT://127.0.0.1:${port}`,
    'controller.listener.names': 'CONTROLLER',
    'listener.security.protocol.map': 'CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT',
    'log.dirs': logs,
    'offsets.topic.replication.factor': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.min.isr': 1,
    'share.coordinator.state.topic.replication.factor': 1,
    'share.coordinator.state.topic.min.isr': 1,
    ...settings,
  };
  writeProperties(properties, lines);
  const program = (className: string, ...args: string[]): string[] =>
    javaArguments([join(jars.directory, '*')], className, args, jvmOptions);
  const format = ['format', '-t', KAFKA_CLUSTER_ID, '-c', properties, ...formatArguments];
  await run('java', program('kafka.tools.StorageTool', ...format));
  const child = new Child(
    'java',
    ['-Dorg.slf4j.simpleLogger.log.kafka.server=info', ...program('kafka.Kafka', properties)],
    { timeoutMs: 3_600_000 },
  );
  await child.waitFor(/Transition from STARTING to STARTED/, 120_000);
  return {
    port,
    pid: child.pid,
    async stop() {
      // The data is discarded, so skip the clean shutdown.
      child.kill('SIGKILL');
      await child.finished;
      directory.remove();
    },
  };
}

/** Starts Kafka 2.8 and its ZooKeeper. */
export async function startOldKafkaBroker(
  settings: Readonly<Record<string, string | number>>,
): Promise<KafkaBroker> {
  const directory = temporaryDirectory();
  const [port, clientPort] = [await freePort(), await freePort()];
  const start = (className: string, lines: object): Child => {
    const properties = join(directory.path, `${className}.properties`);
    writeProperties(properties, lines);
    const args = javaArguments([join(oldJars.directory, '*')], className, [properties]);
    return new Child('java', ['-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaServer=info', ...args], {
      timeoutMs: 3_600_000,
    });
  };
  const zooKeeper = start('org.apache.zookeeper.server.ZooKeeperServerMain', {
    dataDir: join(directory.path, 'zookeeper'),
    clientPort,
    clientPortAddress: '127.0.0.1',
    'admin.enableServer': false,
  });
  const broker = start('kafka.Kafka', {
    'broker.id': 1,
    'zookeeper.connect': `127.0.0.1:${clientPort}`,
    'zookeeper.connection.timeout.ms': 120_000,
    listeners: `PLAINTEXT://127.0.0.1:${port}`,
    'log.dirs': join(directory.path, 'data'),
    'offsets.topic.replication.factor': 1,
    ...settings,
  });
  await broker.waitFor(/KafkaServer id=1\] started/, 120_000);
  return {
    port,
    pid: broker.pid,
    async stop() {
      for (const child of [broker, zooKeeper]) {
        child.kill('SIGKILL');
        await child.finished;
      }
      directory.remove();
    },
  };
}

function writeProperties(path: string, values: object): void {
  writeFileSync(
    path,
    Object.entries(values)
      .map(([name, value]) => `${name}=${value}\n`)
      .join(''),
  );
}
