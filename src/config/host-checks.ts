// Checks the configuration against the host: ports in use, free disk space and DNS. These conditions can change, so
// they are reported as warnings.

import { lookup } from 'node:dns/promises';
import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { formatAddress, isLoopback } from './address.ts';
import type { ListenerConfig } from './broker-config.ts';
import { certificateWarnings } from './certificate-checks.ts';
import { freeBytes, storedLogBytes } from './disk-room.ts';
import { ignoredFleetWarnings } from './ignored-fleet.ts';
import { probeListen } from './listen-probe.ts';
import type { LoadedConfig } from './load.ts';
import { findUnresponsive } from './mount-probe.ts';
import { accessProblem } from './paths.ts';
import { listeningPorts, lockHolder } from './processes.ts';
import { listenersInFileOrder } from './resolve.ts';
import type { Path } from './schema-tree.ts';
import { type ConfigIssue, dottedKey, type Source, sourceOf } from './sources.ts';
import { formatSize } from './units.ts';

/** The configured directories that do not respond. The other checks would hang on them. */
export function unresponsiveDirectories(config: LoadedConfig): Promise<ReadonlySet<string>> {
  return findUnresponsive(directoriesOf(config).flatMap(({ directory }) => directory ?? []));
}

export async function checkMachine(
  config: LoadedConfig,
  unresponsive: ReadonlySet<string> = new Set(),
): Promise<ConfigIssue[]> {
  const { dataDirectory } = config.broker;
  const listeners = listenersInFileOrder(config);
  const dataResponds = !unresponsive.has(dataDirectory);
  const hubPid = dataResponds ? await lockHolder(path.join(dataDirectory, 'index', 'LOCK')) : undefined;
  const hubPorts = hubPid === undefined ? new Set<number>() : await listeningPorts(hubPid);
  const issues = await Promise.all([
    mountWarnings(config, unresponsive),
    ...(dataResponds
      ? [checkDataDirectory(config, hubPid), checkDisk(config), checkVolumes(config, unresponsive)]
      : []),
    checkRetentionSizes(config, unresponsive),
    checkBackupDirectory(config, unresponsive),
    ...listeners.map((listener, index) => checkPort(config, listener, index, hubPorts)),
    ...listeners.map((listener, index) => checkAdvertised(config, listener, index)),
  ]);
  return [...issues.flat(), ...certificateWarnings(config, Date.now()), ...ignoredFleetWarnings(config)];
}

function directoriesOf(config: LoadedConfig): { key: Path; directory: string | undefined; effect: string }[] {
  const { dataDirectory, cluster, logDirs = [] } = config.broker;
  return [
    { key: ['server', 'data_dir'], directory: dataDirectory, effect: 'a start would wait' },
    { key: ['cluster', 'shared_dir'], directory: cluster?.sharedDirectory, effect: 'a start would wait' },
    ...logDirs.map((dir, index) => ({
      key: ['volume', index, 'path'],
      directory: dir.path,
      effect: 'its partitions would be offline',
    })),
    { key: ['backup', 'url'], directory: backupDirectoryOf(config), effect: 'backups would fail' },
  ];
}

function mountWarnings(config: LoadedConfig, unresponsive: ReadonlySet<string>): ConfigIssue[] {
  return directoriesOf(config)
    .filter(({ directory }) => directory !== undefined && unresponsive.has(directory))
    .map(({ key, directory, effect }) =>
      issueAt(config, key, `${directory} does not respond, so ${effect}`, 'check its mount'),
    );
}

async function checkDataDirectory(config: LoadedConfig, hubPid: number | undefined): Promise<ConfigIssue[]> {
  const { dataDirectory, nodeId } = config.broker;
  const issues: ConfigIssue[] = [];
  if (hubPid !== undefined) {
    const hint = 'reload it to apply changes, or stop it before starting another';
    issues.push(
      issueAt(
        config,
        ['server', 'data_dir'],
        `${dataDirectory} is in use by a running hub (process ${hubPid})`,
        hint,
      ),
    );
  }
  const storedNodeId = await readStoredNodeId(dataDirectory);
  if (storedNodeId !== undefined && storedNodeId !== nodeId) {
    const message = `the data in ${dataDirectory} belongs to node ${storedNodeId}`;
    issues.push(
      issueAt(
        config,
        ['server', 'node_id'],
        message,
        `set node_id to ${storedNodeId}, or choose another data_dir`,
      ),
    );
  }
  return issues;
}

/** Returns undefined if node.json is missing or unreadable. Startup reports an unreadable file. */
async function readStoredNodeId(dataDirectory: string): Promise<number | undefined> {
  try {
    const node: unknown = JSON.parse(await readFile(path.join(dataDirectory, 'node.json'), 'utf8'));
    const isNode = typeof node === 'object' && node !== null && 'nodeId' in node;
    return isNode && typeof node.nodeId === 'number' ? node.nodeId : undefined;
  } catch {
    return undefined;
  }
}

/** Finds the pool volumes that would be offline because they are not mounted or no longer configured. */
async function checkVolumes(config: LoadedConfig, unresponsive: ReadonlySet<string>): Promise<ConfigIssue[]> {
  const { dataDirectory, logDirs = [] } = config.broker;
  const stored = await readVolumeNames(dataDirectory);
  const issues: ConfigIssue[] = [];
  for (const [index, { name, path: root }] of logDirs.entries()) {
    const keyPath = ['volume', index, 'path'];
    if (unresponsive.has(root)) continue;
    const entries = await readdir(root).catch(() => undefined);
    if (entries === undefined)
      issues.push(
        issueAt(config, keyPath, `${root} is not a readable directory`, 'mount the disk and create it'),
      );
    else if (stored.known.includes(name) && !entries.includes('pool-volume.json'))
      issues.push(issueAt(config, keyPath, `${root} does not hold volume "${name}"`, 'mount its disk'));
  }
  for (const name of new Set(stored.used)) {
    if (name === 'default' || logDirs.some((dir) => dir.name === name)) continue;
    const message = `volume "${name}" holds partitions but is not configured`;
    issues.push(issueAt(config, ['server', 'data_dir'], message, 'add its [[volume]] section again'));
  }
  return issues;
}

/** Empty if volumes.json is missing or unreadable. Startup reports an unreadable file. */
async function readVolumeNames(dataDirectory: string): Promise<{ known: string[]; used: string[] }> {
  try {
    const stored: { volumes: { name: string }[]; partitions: { volume: string }[] } = JSON.parse(
      await readFile(path.join(dataDirectory, 'volumes.json'), 'utf8'),
    );
    return {
      known: stored.volumes.map(({ name }) => name),
      used: stored.partitions.map(({ volume }) => volume),
    };
  } catch {
    return { known: [], used: [] };
  }
}

/** Undefined unless `backup.url` is a valid file URL. */
function backupDirectoryOf({ broker }: LoadedConfig): string | undefined {
  try {
    return fileURLToPath(broker.backup?.url ?? '');
  } catch {
    return undefined;
  }
}

async function checkBackupDirectory(
  config: LoadedConfig,
  unresponsive: ReadonlySet<string>,
): Promise<ConfigIssue[]> {
  if (!/^file:/i.test(config.broker.backup?.url ?? '')) return [];
  const warning = (message: string, hint?: string) => [issueAt(config, ['backup', 'url'], message, hint)];
  const directory = backupDirectoryOf(config);
  if (directory === undefined) return warning('is not a valid file URL', 'write a percent sign as %25');
  if (unresponsive.has(directory)) return [];
  const problem = await accessProblem(directory);
  if (problem === 'missing')
    return warning(`${directory} does not exist, so backups would fail`, 'mount the disk and create it');
  return problem === undefined ? [] : warning(`${directory} ${problem}, so backups would fail`);
}

async function checkDisk(config: LoadedConfig): Promise<ConfigIssue[]> {
  const { dataDirectory, storage } = config.broker;
  const availableBytes = await freeBytes(dataDirectory);
  if (availableBytes === undefined || availableBytes >= storage.diskReserveBytes) return [];
  const mebibytes = `${Math.floor(availableBytes / 1024 ** 2)}MiB`;
  const message = `free disk space (${mebibytes}) is below the reserve (${formatSize(storage.diskReserveBytes)}); appends would be rejected`;
  return [issueAt(config, ['storage', 'disk_reserve_size'], message)];
}

async function checkRetentionSizes(
  config: LoadedConfig,
  unresponsive: ReadonlySet<string>,
): Promise<ConfigIssue[]> {
  const { dataDirectory, storage, cluster, logDirs = [] } = config.broker;
  // A shared volume also holds the logs of other nodes.
  if (cluster?.sharedDirectory !== undefined) return [];
  const main = {
    path: dataDirectory,
    reserveBytes: storage.diskReserveBytes,
    retentionBytes: storage.retentionBytes,
  };
  const issues: ConfigIssue[] = [];
  for (const [index, { path: root, reserveBytes, retentionBytes }] of [main, ...logDirs].entries()) {
    if (retentionBytes === undefined || unresponsive.has(root)) continue;
    const leftBytes = ((await freeBytes(root)) ?? Infinity) - reserveBytes;
    if (retentionBytes <= leftBytes) continue;
    const roomBytes = Math.max(0, leftBytes + (await storedLogBytes(root)));
    if (retentionBytes <= roomBytes) continue;
    const table = index === 0 ? ['storage'] : ['volume', index - 1];
    const message = `the disk has room for ${Math.floor(roomBytes / 1024 ** 2)}MiB of logs, so appends would be rejected before they reach ${formatSize(retentionBytes)}`;
    issues.push(issueAt(config, [...table, 'retention_size'], message, 'lower the size, or free up space'));
  }
  return issues;
}

const BIND_REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'address already in use',
  EADDRNOTAVAIL: 'address not available on this machine',
  EACCES: 'permission denied (ports below 1024 require privileges)',
  ENOTFOUND: 'host not found',
  EAI_AGAIN: 'temporary failure in name resolution',
};

/** Binds the port briefly, which is the only reliable test. The running hub's ports are covered by its own warning. */
async function checkPort(
  config: LoadedConfig,
  { host, port }: ListenerConfig,
  index: number,
  hubPorts: ReadonlySet<number>,
): Promise<ConfigIssue[]> {
  if (port === 0) return [];
  const problem = await probeListen({ host, port });
  if (problem === undefined) return [];
  const code = problem.code ?? problem.message;
  if (code === 'EADDRINUSE' && hubPorts.has(port)) return [];
  const reason = BIND_REASONS[code] ?? code;
  return [issueAt(config, ['listener', index, 'bind'], `${formatAddress({ host, port })}: ${reason}`)];
}

async function checkAdvertised(
  config: LoadedConfig,
  { advertised, host }: ListenerConfig,
  index: number,
): Promise<ConfigIssue[]> {
  if (advertised === undefined) return [];
  const keyPath = ['listener', index, 'advertised'];
  if (isLoopback(advertised.host) && !isLoopback(host)) {
    const message = `${advertised.host} is a loopback address, which remote clients cannot reach`;
    return [issueAt(config, keyPath, message, 'advertise the host name or address that clients use')];
  }
  const code = await lookup(advertised.host).then(
    () => undefined,
    (error: NodeJS.ErrnoException) => error.code ?? error.message,
  );
  if (code === undefined) return [];
  const message = `cannot resolve ${advertised.host} (${code})`;
  return [issueAt(config, keyPath, message, 'make sure that clients can resolve it')];
}

function issueAt({ raw }: LoadedConfig, keyPath: Path, message: string, hint?: string): ConfigIssue {
  const isSet = raw.values[String(keyPath[0])] !== undefined;
  const source: Source = isSet ? sourceOf(raw, keyPath) : { kind: 'default' };
  return { source, key: dottedKey(raw.values, keyPath), message, hint };
}
