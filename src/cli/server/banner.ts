// The startup banner of `polylog start`.
import type { ListenerSecurity, ListenerView } from '../../../protocols/port/index.ts';
import { formatAddress, isWildcard } from '../../config/address.ts';
import type { Recovery } from '../../lifecycle/recovery.ts';

type BannerListener = ListenerView & ListenerSecurity;

export interface BannerInfo {
  readonly version: string;
  readonly readyAfterMs: number;
  readonly configFile: string;
  readonly dataDirectory: string;
  readonly listeners: readonly BannerListener[];
  readonly recovery: Recovery;
  readonly notice?: string | undefined;
}

const PROTOCOL_LABELS: Readonly<Record<string, string>> = {
  kafka: 'Kafka clients',
  mqtt: 'MQTT 3.1, 3.1.1 and 5 clients',
  'mqtt-ws': 'MQTT over WebSocket, path /mqtt',
  http: 'admin HTTP',
};

export function banner(info: BannerInfo): string {
  const lines = [
    `Polylog ${info.version} is ready after ${Math.round(info.readyAfterMs)} ms.`,
    '',
    ...info.listeners.map(listenerLine),
    '',
    ...info.listeners.filter(({ protocol }) => protocol === 'http').map(dashboardLine),
    `Data directory: ${info.dataDirectory}; ${formatRecovery(info.recovery)}.`,
    `Configuration: ${info.configFile}`,
    ...exampleLines(info.listeners),
    '',
    ...(info.notice === undefined ? [] : [info.notice, '']),
    'Press Ctrl-C to stop.',
  ];
  return `${lines.join('\n')}\n`;
}

function listenerLine({ name, protocol, host, port, tls, auth, anonymous }: BannerListener): string {
  const notes = [PROTOCOL_LABELS[protocol] ?? protocol];
  if (tls) notes.push(tls.clientAuth === 'require' ? 'TLS with client certificates' : 'TLS');
  if (auth) notes.push(`login: ${auth.join(', ')}${anonymous ? ' or anonymous' : ''}`);
  return `  ${name.padEnd(8)} ${formatAddress({ host, port }).padEnd(21)} ${notes.join('; ')}`;
}

function dashboardLine({ host, port, tls }: BannerListener): string {
  const address = formatAddress({ host: isWildcard(host) ? '127.0.0.1' : host, port });
  return `Dashboard: ${tls ? 'https' : 'http'}://${address}/`;
}

function formatRecovery({
  durationMs,
  partitions,
  recoveredBytes,
  cutBytes,
  previousStopWasClean,
}: Recovery): string {
  const prefix = `recovery took ${durationMs} ms (${partitions} ${partitions === 1 ? 'partition' : 'partitions'}`;
  if (previousStopWasClean && recoveredBytes === 0 && cutBytes === 0) return `${prefix}, nothing to replay)`;
  const truncationNote = cutBytes === 0 ? '' : `, ${cutBytes} bytes of torn writes truncated`;
  return `${prefix}, ${recoveredBytes} bytes replayed${truncationNote})`;
}

function exampleLines(listeners: readonly BannerListener[]): string[] {
  // The example commands pass no credentials or CA, so they are omitted if any listener has a login or TLS.
  if (listeners.some(({ auth, tls }) => auth !== undefined || tls !== undefined)) return [];
  const clientAddress = (protocol: string) => {
    const listener = listeners.find((candidate) => candidate.protocol === protocol);
    if (!listener) return undefined;
    return { host: isWildcard(listener.host) ? '127.0.0.1' : listener.host, port: listener.port };
  };
  const [kafka, mqtt, http] = [clientAddress('kafka'), clientAddress('mqtt'), clientAddress('http')];
  const lines: string[] = [];
  if (mqtt) lines.push(`  mosquitto_sub -h ${mqtt.host} -p ${mqtt.port} -t '#' -v`);
  if (kafka) lines.push(`  echo 'hello from Kafka' | kcat -P -b ${formatAddress(kafka)} -t hello`);
  if (http)
    lines.push(`  curl -s http://${formatAddress(http)}/api/v1/topics${kafka ? '/hello/offsets' : ''}`);
  return lines.length === 0 ? [] : ['', 'Try these, each in its own terminal:', ...lines];
}
