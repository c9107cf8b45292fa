// Mosquitto with persistence, Apache Kafka and a connector. The node that stops and starts is Mosquitto.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Child, isInstalled } from '../../helpers/child.ts';
import { addressOf, freePort, LOOPBACK } from '../../helpers/ports.ts';
import { until } from '../../helpers/wait.ts';
import { goProgram, prepareGo } from '../../interop/go-clients.ts';
import { prepareKafkaBroker, startKafkaBroker } from '../../interop/kafka-broker.ts';
import { createTopic } from '../kafka-requests.ts';
import { jvmOptions } from '../peers.ts';
import { openKafkaBackend } from './kafka-backend.ts';
import { createStackSecurity } from './stack-security.ts';
import type { FleetTarget } from './target.ts';

const LONG_RUNNING = { timeoutMs: 3_600_000 };

/** Returns the reason if a program is unavailable. */
export async function prepareStack(): Promise<string | undefined> {
  if (!(await isInstalled('mosquitto'))) return 'mosquitto is not on the PATH';
  return (await prepareKafkaBroker()) ?? prepareGo();
}

export async function startStackTarget(
  directory: string,
  devices: number,
  isSecured: boolean,
  kafkaHeapMiB: number,
): Promise<FleetTarget> {
  const security = isSecured ? await createStackSecurity(directory, devices) : undefined;
  const kafka = await startKafkaBroker(
    { 'group.initial.rebalance.delay.ms': 0, ...security?.kafkaSettings },
    jvmOptions(kafkaHeapMiB),
    security?.kafkaLayout,
  );
  const kafkaPort = security?.kafkaPort ?? kafka.port;
  await security?.createKafkaRules();
  for (const topic of ['readings', 'commands', 'status']) await createTopic(kafka.port, topic, 1);
  const port = await freePort();
  const config = join(directory, 'mosquitto.conf');
  const settings = [
    `user ${userInfo().username}`,
    `listener ${port} ${LOOPBACK}`,
    ...(security?.mosquittoSettings ?? ['allow_anonymous true']),
    'connection_messages false',
    'set_tcp_nodelay true',
    'persistence true',
    `persistence_location ${directory}/`,
    // The default limits would drop messages whenever the connector lags.
    'max_queued_messages 0',
    'max_inflight_messages 0',
  ];
  writeFileSync(config, `${settings.join('\n')}\n`);
  const startMosquitto = async (): Promise<Child> => {
    const child = new Child('mosquitto', ['-c', config], LONG_RUNNING);
    await child.waitFor(/running/);
    return child;
  };
  let mosquitto = await startMosquitto();
  const connector = new Child(
    goProgram('connector'),
    [addressOf(port), addressOf(kafkaPort), ...(security?.connectorArguments ?? [])],
    LONG_RUNNING,
  );
  await connector.waitFor(/subscribed/);
  return {
    access: { ports: [port], tls: security?.tls, loginOf: security?.loginOf },
    get pids() {
      return [mosquitto.pid, kafka.pid, connector.pid];
    },
    openBackend: (onMessage) => openKafkaBackend([kafkaPort], onMessage, security?.backendLogin),
    async save() {
      const database = join(directory, 'mosquitto.db');
      rmSync(database, { force: true });
      mosquitto.kill('SIGUSR1');
      await until('Mosquitto has saved its sessions', () => existsSync(database));
    },
    async stopNode(signal) {
      mosquitto.kill(signal);
      return (await mosquitto.finished).code === 0;
    },
    async startNode() {
      mosquitto = await startMosquitto();
    },
    async close() {
      for (const child of [mosquitto, connector]) child.kill('SIGKILL');
      await Promise.all([mosquitto.finished, connector.finished, kafka.stop()]);
    },
  };
}
