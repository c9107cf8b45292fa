// Detects and prepares the external programs that the cases need.
import { isInstalled } from '../helpers/child.ts';
import type { ProgramName } from './case.ts';
import { prepareGo } from './go-clients.ts';
import { prepareAvroJava, prepareJavaClients, prepareMqttJava } from './java.ts';
import { prepareKafkaBroker, prepareOldKafkaBroker } from './kafka-broker.ts';
import { prepareKafkaTools } from './kafka-tools.ts';
import { prepareSequences } from './mqtt-sequences/mqtt-sequences.ts';
import { preparePostgres } from './postgres-server.ts';
import {
  preparePython,
  preparePythonWithKafka,
  preparePythonWithMqtt,
  preparePythonWithParquet,
  preparePythonWithSerializers,
  preparePythonWithSpark,
} from './python.ts';
import { prepareSeaweedFs } from './seaweedfs.ts';
import { prepareJsSerializers } from './serializers.ts';

/** Programs that must be fetched or built first. */
type PreparedName =
  | 'kafka-tools'
  | 'kafka-broker'
  | 'kafka-broker-2.8'
  | 'postgres'
  | 'java-clients'
  | 'java-mqtt'
  | 'java-avro'
  | 'python3'
  | 'python-kafka'
  | 'python-mqtt'
  | 'python-serializers'
  | 'python-parquet'
  | 'python-spark'
  | 'seaweedfs'
  | 'js-serializers'
  | 'go'
  | 'mqtt-sequences';

const INSTALLED_BY: Readonly<Record<Exclude<ProgramName, PreparedName>, string>> = {
  kcat: 'apt-get install kcat',
  mosquitto_sub: 'apt-get install mosquitto-clients',
  mosquitto_pub: 'apt-get install mosquitto-clients',
  mosquitto: 'apt-get install mosquitto',
  curl: 'apt-get install curl',
  tini: 'apt-get install tini',
  etcd: 'apt-get install etcd-server etcd-client',
  nginx: 'apt-get install nginx-light',
  pgbouncer: 'apt-get install pgbouncer',
  prometheus: 'apt-get install prometheus',
  promtool: 'apt-get install prometheus',
  'systemd-analyze': 'apt-get install systemd',
  'systemd-notify': 'apt-get install systemd',
  vmalert: 'apt-get install victoria-metrics',
};

const PREPARED_BY: Readonly<Record<PreparedName, () => Promise<string | undefined>>> = {
  'kafka-tools': prepareKafkaTools,
  'kafka-broker': prepareKafkaBroker,
  'kafka-broker-2.8': prepareOldKafkaBroker,
  postgres: preparePostgres,
  'java-clients': prepareJavaClients,
  'java-mqtt': prepareMqttJava,
  'java-avro': prepareAvroJava,
  python3: preparePython,
  'python-parquet': preparePythonWithParquet,
  'python-spark': preparePythonWithSpark,
  seaweedfs: prepareSeaweedFs,
  'python-kafka': preparePythonWithKafka,
  'python-mqtt': preparePythonWithMqtt,
  'python-serializers': preparePythonWithSerializers,
  'js-serializers': prepareJsSerializers,
  go: prepareGo,
  'mqtt-sequences': prepareSequences,
};

/** Maps each unavailable program to the reason. With `needed`, prepares only those programs. */
export async function missingPrograms(
  needed?: ReadonlySet<string>,
): Promise<ReadonlyMap<ProgramName, string>> {
  const missing = new Map<ProgramName, string>();
  for (const [program, command] of Object.entries(INSTALLED_BY)) {
    if (!(await isInstalled(program)))
      missing.set(program as ProgramName, `${program} is not installed (${command})`);
  }
  for (const [program, prepare] of Object.entries(PREPARED_BY)) {
    if (needed?.has(program) === false) continue;
    const problem = await prepare();
    if (problem !== undefined) missing.set(program as ProgramName, problem);
  }
  return missing;
}
