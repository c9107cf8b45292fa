// Finds the address and the CA with which devices reach a running hub.
import { existsSync } from 'node:fs';
import path from 'node:path';
import { isLoopback, isWildcard, parseAddress } from '../../config/address.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
  readonly caFile: string | undefined;
}

interface Listener {
  readonly name: string;
  readonly protocol: string;
  readonly host: string;
  readonly port: number;
  readonly tls: boolean;
}

export async function findEndpoint(
  admin: AdminClient,
  options: { readonly host?: string; readonly ca?: string },
  io: CliIo,
): Promise<Endpoint> {
  const { items } = await admin.request<{ items: Listener[] }>('GET', '/api/v1/listeners');
  const rank = ({ host, tls }: Listener): number => (isLoopback(host) ? 0 : 2) + Number(tls);
  const best = (protocol: string): Listener | undefined =>
    items.filter((listener) => listener.protocol === protocol).sort((a, b) => rank(b) - rank(a))[0];
  const mqtt = best('mqtt');
  if (mqtt === undefined)
    throw new CommandError('The hub has no listener with protocol = "mqtt". Add one first.');
  const settings = await readSettings(admin);
  const advertised = parseAddress(settings.get(`listener.${best('kafka')?.name}.advertised`) ?? '');
  const host = options.host ?? advertised?.host ?? mqtt.host;
  if (isWildcard(host))
    throw new CommandError(
      'The hub advertises no host. Name the address for devices with --host.',
      EXIT.usage,
    );
  if (!mqtt.tls) return { host, port: mqtt.port, caFile: undefined };

  const besideCertificate = path.join(
    path.dirname(settings.get(`listener.${mqtt.name}.tls.cert`) ?? ''),
    'ca.pem',
  );
  const caFile = [options.ca ?? io.environment['POLYLOG_CA'], besideCertificate]
    .flatMap((file) => (file ? path.resolve(io.workingDirectory, file) : []))
    .find((file) => existsSync(file));
  if (caFile === undefined)
    io.err(
      "warning: ca.pem was not found, so ca_file is empty. Devices need the CA of the hub's certificate.\n",
    );
  return { host, port: mqtt.port, caFile };
}

/** Empty for an embedded hub, which has no configuration file. */
async function readSettings(admin: AdminClient): Promise<Map<string, string>> {
  try {
    const { values } = await admin.request<{ values: { key: string; value: unknown }[] }>(
      'GET',
      '/api/v1/config',
    );
    return new Map(values.map(({ key, value }) => [key, String(value)]));
  } catch (error) {
    if (error instanceof CommandError && error.code === 'not_found') return new Map();
    throw error;
  }
}
