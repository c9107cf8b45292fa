// Finds the address, the CA and the topics with which devices use a running hub.
import { X509Certificate } from 'node:crypto';
import path from 'node:path';
import { type DeviceTopics, deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import { LOCAL_CA_PREFIX, leadsTo } from '../../../protocols/net/client-ca-file.ts';
import { parseCertificates, readClientTlsFiles, TlsFileError } from '../../../protocols/net/tls-files.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { ConfigValues } from '../../admin/node/config.ts';
import type { ListenerItem } from '../../admin/node/info.ts';
import { isLoopback, isWildcard, parseAddress } from '../../config/address.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { readLoginSettings } from './device-requests.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
  readonly caFile: string | undefined;
  readonly topics: DeviceTopics;
}

type Settings = ReadonlyMap<string, string>;

export async function findEndpoint(
  admin: AdminClient,
  options: { readonly host?: string; readonly ca?: string },
  io: CliIo,
): Promise<Endpoint> {
  const { items } = await admin.request<Page<ListenerItem>>('GET', '/api/v1/listeners');
  const rank = ({ host, tls }: ListenerItem): number => (isLoopback(host) ? 0 : 2) + Number(tls);
  const best = (protocol: string): ListenerItem | undefined =>
    items.filter((listener) => listener.protocol === protocol).sort((a, b) => rank(b) - rank(a))[0];
  const mqtt = best('mqtt');
  if (mqtt === undefined)
    throw new CommandError('The hub has no listener with protocol = "mqtt". Add one first.');
  const settings = await readSettings(admin);
  const chain = mqtt.certificateChain === undefined ? [] : parseCertificates(mqtt.certificateChain);
  const host =
    options.host ??
    settings.get('server.public_host') ??
    (await inferHost(mqtt, best('kafka'), chain[0], settings));
  if (isWildcard(host))
    throw new CommandError(
      'The hub advertises no host. Name the address for devices with --host.',
      EXIT.usage,
    );
  const topics = await readDeviceTopics(admin);
  if (!mqtt.tls) return { host, port: mqtt.port, caFile: undefined, topics };

  const besideCertificate = path.join(
    path.dirname(settings.get(`listener.${mqtt.name}.tls.cert`) ?? ''),
    'ca.pem',
  );
  // A copy in the working directory goes to the devices with their rows.
  const caFile = [options.ca ?? io.environment['POLYLOG_CA'], 'ca.pem', besideCertificate]
    .flatMap((file) => (file ? path.resolve(io.workingDirectory, file) : []))
    .find((file) => isAuthorityOf(chain, file));
  if (caFile === undefined) {
    const issuer = chain.at(-1)?.issuer.replaceAll('\n', ', ');
    const name = issuer === undefined ? '' : ` (${JSON.stringify(issuer)})`;
    io.err(
      `warning: ca_file is empty, because no ca.pem has the CA of the hub's certificate${name}. Devices must trust that CA. Save it as ca.pem.\n`,
    );
  }
  return { host, port: mqtt.port, caFile, topics };
}

export async function readDeviceTopics(admin: AdminClient): Promise<DeviceTopics> {
  return deviceTopicsOf({ deviceTemplates: (await readLoginSettings(admin)).topics });
}

/**
 * Kafka's advertised host names only one node in a cluster, and defaults to localhost in the image. In both cases, a
 * certificate from `polylog init` still lists the names of its `--host` option, in order.
 */
async function inferHost(
  mqtt: ListenerItem,
  kafka: ListenerItem | undefined,
  certificate: X509Certificate | undefined,
  settings: Settings,
): Promise<string> {
  const advertisedBy = (listener: string | undefined) =>
    parseAddress(settings.get(`listener.${listener}.advertised`) ?? '')?.host;
  const host = advertisedBy(kafka?.name) ?? mqtt.host;
  const isCluster = [...settings.keys()].some((key) => key.startsWith('cluster.'));
  if (isLoopback(mqtt.host) || !(isCluster || isLoopback(host) || isWildcard(host))) return host;
  if (!certificate?.issuer.startsWith(LOCAL_CA_PREFIX)) return host;
  const { hostsOf } = await import('../init/local-ca.ts');
  // Only other containers can resolve the name of the image's second Kafka listener.
  return (
    hostsOf(certificate).find((name) => !isLoopback(name) && name !== advertisedBy('kafka-inside')) ?? host
  );
}

/** An empty chain is unknown, so any certificate file is accepted. */
function isAuthorityOf(chain: readonly X509Certificate[], file: string): boolean {
  try {
    const { ca = [] } = readClientTlsFiles({ ca: file, cert: undefined, key: undefined });
    const authorities = ca.map((pem) => new X509Certificate(pem));
    return chain.length === 0 || leadsTo(chain, authorities);
  } catch (error) {
    if (error instanceof TlsFileError) return false;
    throw error;
  }
}

/** Empty for an embedded hub, which has no configuration file. */
async function readSettings(admin: AdminClient): Promise<Settings> {
  try {
    const { values } = await admin.request<ConfigValues>('GET', '/api/v1/config');
    return new Map(values.map(({ key, value }) => [key, String(value)]));
  } catch (error) {
    if (error instanceof CommandError && error.code === 'not_found') return new Map();
    throw error;
  }
}
