// Detects a hub that takes only its certificate from the directory of `polylog init --fleet`. The image does that when
// the directory is mounted at /etc/polylog-secrets. Devices then log in, but no rule allows their messages.
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { LoadedConfig } from './load.ts';
import type { ConfigIssue } from './sources.ts';

export function ignoredFleetWarnings({ broker, file, directory }: LoadedConfig): ConfigIssue[] {
  const certificate = broker.listeners.find(({ tls }) => tls !== undefined)?.tls?.cert;
  if (certificate === undefined || broker.access !== undefined) return [];
  const fleet = path.dirname(certificate);
  const isFleet = ['polylog.toml', 'backend.password'].every((name) => existsSync(path.join(fleet, name)));
  if (!isFleet || fleet === directory) return [];
  const fleetFile = path.join(fleet, 'polylog.toml');
  return [
    {
      source: { kind: 'file', file, line: undefined },
      key: '',
      message: `uses the certificate of the fleet in ${fleet}, but not its backend user or access rules`,
      hint: `to run that fleet on this data, set POLYLOG_CONFIG=${fleetFile} and POLYLOG__SERVER__DATA_DIR=${broker.dataDirectory}`,
    },
  ];
}
