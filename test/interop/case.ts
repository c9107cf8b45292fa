// A test case of the interoperability suite.
import type { HubProcess } from '../helpers/hub-process.ts';

export interface InteropCase {
  readonly name: string;
  /** Required external programs; see programs.ts. */
  readonly needs: readonly ProgramName[];
  /** Defaults to one minute. */
  readonly timeoutMs?: number;
  /** Throws on failure. May resolve with a summary string, which is printed. */
  run(hub: HubProcess): Promise<unknown>;
}

export type ProgramName =
  | 'kcat'
  | 'mosquitto_sub'
  | 'mosquitto_pub'
  | 'mosquitto'
  | 'curl'
  | 'tini'
  | 'nginx'
  | 'pgbouncer'
  | 'prometheus'
  | 'promtool'
  | 'systemd-analyze'
  | 'systemd-notify'
  | 'vmalert'
  | 'kafka-tools'
  | 'kafka-broker'
  | 'kafka-broker-2.8'
  | 'postgres'
  | 'etcd'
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

let topics = 0;

/** Returns a unique topic name. */
export function freshTopic(prefix: string): string {
  topics += 1;
  return `${prefix}-${topics}`;
}
