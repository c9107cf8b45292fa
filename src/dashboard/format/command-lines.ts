// Command lines for a POSIX shell. PASSWORD is left for the user to replace.
import type { ListenerItem } from '../../admin/node/info.ts';

type Part = string | false | undefined;

export function shellWord(text: string): string {
  return /^[\w@.:/=-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

const join = (parts: readonly Part[]): string => parts.filter(Boolean).join(' \\\n  ');

/** MQTT 5 at QoS 1 reports a denial, which QoS 0 and MQTT 3 hide. */
export function mosquittoLine(
  program: 'mosquitto_pub' | 'mosquitto_sub',
  { host, port, tls, caCertificate }: ListenerItem,
  user: string | undefined,
  options: string,
): string {
  return join([
    `${program} -h ${shellWord(host)} -p ${port} -V 5 -q 1`,
    tls && (caCertificate === undefined ? '--tls-use-os-certs' : '--cafile ca.pem'),
    user !== undefined && `-u ${shellWord(user)} -P PASSWORD`,
    options,
  ]);
}

export function kcatLine(
  { host, port, tls, caCertificate }: ListenerItem,
  user: string | undefined,
  options: string,
): string {
  const security = user === undefined ? tls && 'SSL' : tls ? 'SASL_SSL' : 'SASL_PLAINTEXT';
  return join([
    `kcat -P -b ${shellWord(`${host.includes(':') ? `[${host}]` : host}:${port}`)} ${options}`,
    security &&
      `-X security.protocol=${security}${caCertificate === undefined ? '' : ' -X ssl.ca.location=ca.pem'}`,
    user !== undefined &&
      `-X sasl.mechanism=PLAIN -X ${shellWord(`sasl.username=${user}`)} -X sasl.password=PASSWORD`,
  ]);
}
