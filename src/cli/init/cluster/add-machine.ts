// `polylog init --add-machine`: writes the directory of a further machine, with keys of its own and no etcd member.
import { existsSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { formatAddress, isLoopback } from '../../../config/address.ts';
import { expandHome } from '../../../config/data-directory.ts';
import type { Environment } from '../../../config/interpolation.ts';
import type { Path } from '../../../config/schema-tree.ts';
import { setLiteral } from '../../../config/toml-edit.ts';
import { CommandError } from '../../command-error.ts';
import { type CliIo, EXIT } from '../../terminal/cli-io.ts';
import { writeAll } from '../init.ts';
import { hostsOf, issue, issueLike, serverRequest } from '../local-ca.ts';
import { CA_KEY_HINT, readAllCertificates, readAuthority, readCertificate } from '../pem-files.ts';
import { LOOPBACK_NAMES } from '../secure-setup.ts';
import { etcdClientSettings, etcdRequest } from './etcd-member.ts';
import { ETCD_KEY_HINT, etcdKeyFileOf, issuedFilesOf, machineDirectories } from './generated-cluster.ts';
import { directoryNameOf, ETCD_FILES, MACHINES_DIRECTORY } from './layout.ts';
import { copiedFiles, type GeneratedFile } from './machine-files.ts';
import { parseConfig, readDirectory, type SourceFleet } from './source-fleet.ts';

export interface AddMachineOptions {
  readonly addMachine: string;
  readonly caKey?: string;
}

interface Machine extends SourceFleet {
  readonly directory: string;
  /** The host that its peer listener advertises. */
  readonly name: string | undefined;
  readonly nodeId: number;
}

const PAGE = 'docs/cluster/fleet-machines.md';

/** @throws CommandError */
export async function addMachine(target: string, options: AddMachineOptions, io: CliIo): Promise<void> {
  try {
    await writeMachine(target, options, io);
  } catch (error) {
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    throw new CommandError(`Cannot write the machine's directory: ${error.message}`);
  }
}

async function writeMachine(target: string, options: AddMachineOptions, io: CliIo): Promise<void> {
  const { addMachine: name } = options;
  const resolve = (file: string): string => path.resolve(io.workingDirectory, expandHome(file));
  const fleet = resolve(target);
  const relative = path.join(MACHINES_DIRECTORY, directoryNameOf(name));
  const directory = path.join(fleet, relative);
  if (isLoopback(name))
    throw new CommandError(
      `--add-machine names ${name}, which the other machines cannot reach. Give its name or network address.`,
      EXIT.usage,
    );
  if (existsSync(directory)) throw new CommandError(`${directory} already exists. No files were written.`);
  const machines = await readMachines(fleet, io.environment);
  if (machines.some((machine) => machine.name === name))
    throw new CommandError(`${name} is already a machine of the cluster.`);
  const model = machines[0]!;
  const at = (file: string): string => path.join(model.directory, file);
  const nodeId = machines.at(-1)!.nodeId + 1;
  const config = configFor(model, name, nodeId);
  parseConfig(config, path.join(directory, 'polylog.toml'), io.environment);

  const keyFile = resolve(options.caKey ?? path.join(fleet, 'ca.key'));
  const ca = await readAuthority(at('ca.pem'), keyFile, CA_KEY_HINT);
  const etcdCa = await readAuthority(at(ETCD_FILES.ca), etcdKeyFileOf(fleet, keyFile), ETCD_KEY_HINT);
  const issued = await issuedFilesOf(model.directory);
  const request = serverRequest([
    ...new Set([...(await sharedHosts(machines, issued.cert)), name, ...LOOPBACK_NAMES]),
  ]);
  const hub = await issueLike(ca, await readAllCertificates(at(issued.cert)), request, Date.now());
  const etcd = await issue(etcdCa, etcdRequest([name, ...LOOPBACK_NAMES]), Date.now());
  const own: GeneratedFile[] = [
    { name: 'polylog.toml', content: config, isSecret: true },
    { name: issued.cert, content: hub.cert },
    { name: issued.key, content: hub.key, isSecret: true },
    { name: ETCD_FILES.settings, content: etcdClientSettings(name, etcdEndpointsOf(model)) },
    { name: ETCD_FILES.ca, content: etcdCa.certificate.toString() },
    { name: ETCD_FILES.cert, content: etcd.cert },
    { name: ETCD_FILES.key, content: etcd.key, isSecret: true },
  ];
  const files = [
    ...own,
    ...copiedFiles(
      model,
      own.map((file) => file.name),
    ),
  ];

  await mkdir(directory);
  try {
    for (const file of files) await mkdir(path.dirname(path.join(directory, file.name)), { recursive: true });
    await writeAll(directory, files);
  } catch (error) {
    await rm(directory, { recursive: true });
    throw error;
  }
  io.out(`Created ${relative}/ for node ${nodeId}, with the settings of ${path.relative(fleet, at('polylog.toml'))}.
The machine runs no etcd member. Copy the directory to its /etc/polylog, start the hub, and run
\`polylog partitions rebalance\`. ${PAGE} gives the steps in full.\n`);
  for (const warning of model.warnings) io.err(`warning: ${warning}\n`);
}

/** In the order of their node IDs. A missing directory could hide the highest ID. */
async function readMachines(fleet: string, environment: Environment): Promise<Machine[]> {
  const machines: Machine[] = [];
  for (const directory of await machineDirectories(fleet)) {
    const source = await readDirectory(directory, environment);
    const { cluster, nodeId } = source.config.broker;
    machines.push({ ...source, directory, name: cluster?.peer.advertised?.host, nodeId });
  }
  machines.sort((a, b) => a.nodeId - b.nodeId);
  const advice = `Name the fleet's directory, with a copy of each machine's /etc/polylog in ${MACHINES_DIRECTORY}/NAME.`;
  if (machines[0]?.name === undefined)
    throw new CommandError(`${fleet} has no machines from polylog init --cluster. ${advice}`);
  const missing = etcdEndpointsOf(machines[0]).find(({ host }) =>
    machines.every(({ name }) => name !== host),
  );
  if (missing !== undefined)
    throw new CommandError(`${fleet} has no directory for ${missing.host}. ${advice}`);
  return machines;
}

function etcdEndpointsOf({ config }: Machine) {
  return config.broker.cluster!.etcd.endpoints;
}

/** The fleet's names, which are those that every machine's certificate covers. */
async function sharedHosts(machines: readonly Machine[], file: string): Promise<string[]> {
  const [first = [], ...others] = await Promise.all(
    machines.map(async ({ directory }) => hostsOf(await readCertificate(path.join(directory, file)))),
  );
  return first.filter((host) => !isLoopback(host) && others.every((hosts) => hosts.includes(host)));
}

function configFor(model: Machine, name: string, nodeId: number): string {
  let { text } = model;
  const set = (key: Path, value: unknown): void => {
    text = setLiteral(text, key, JSON.stringify(value));
  };
  set(['server', 'node_id'], nodeId);
  for (const [index, { protocol, advertised, hosts }] of model.config.validated.listener.entries()) {
    if (advertised !== undefined && (protocol === 'kafka' || protocol === 'peer'))
      set(['listener', index, 'advertised'], formatAddress({ host: name, port: advertised.port }));
    if (hosts !== undefined) set(['listener', index, 'hosts'], [...new Set([...hosts, name])]);
  }
  return text;
}
