// `polylog init --cluster`: writes one directory for each machine, either all of them or none.
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { isLoopback } from '../../../config/address.ts';
import { expandHome } from '../../../config/data-directory.ts';
import { CommandError } from '../../command-error.ts';
import { type CliIo, EXIT } from '../../terminal/cli-io.ts';
import { type InitOptions, init, writeAll } from '../init.ts';
import { hostsOf } from '../local-ca.ts';
import { CA_KEY_HINT, readAllCertificates, readAuthority, readCertificate } from '../pem-files.ts';
import { TOPIC_OPTION_NAMES } from '../topic-options.ts';
import { directoryNameOf, ETCD_FILES, HUB_FILES, KAFKA_FILES, MACHINES_DIRECTORY } from './layout.ts';
import { clusterFiles } from './machine-files.ts';
import type { ClusterPlan } from './node-config.ts';
import { remainingSteps } from './remaining-steps.ts';
import { readFleet, type SourceFleet, usesHubCertificate } from './source-fleet.ts';

export interface ClusterOptions extends InitOptions {
  readonly cluster: readonly string[];
  readonly caKey?: string;
}

/** Two etcd members survive no failure, and etcd advises against more than seven. */
const MACHINES = { min: 3, max: 7 };
const SECRET_BYTES = 32;
const NEEDS_HOST = 'The fleet has no name under which devices reach it. Add one, as in --host hub.example.';

/** @throws CommandError */
export async function initCluster(target: string, options: ClusterOptions, io: CliIo): Promise<void> {
  checkMachines(options.cluster);
  const directory = path.resolve(io.workingDirectory, expandHome(target));
  const existing = [MACHINES_DIRECTORY, ETCD_FILES.caKey]
    .map((name) => path.join(directory, name))
    .find(existsSync);
  if (existing !== undefined)
    throw new CommandError(
      `${existing} already exists. No files were written. To renew certificates, use --renew, and for a further machine, --add-machine. If the cluster has never run, or you are replacing it from a backup, move ${MACHINES_DIRECTORY}/ and ${ETCD_FILES.caKey} away, and start again.`,
    );
  const isNew = !existsSync(path.join(directory, 'polylog.toml'));
  if (isNew) await createFleet(directory, options, io);
  else if (options.rsa || options.edge)
    throw new CommandError(
      `--rsa and --edge apply only to a new fleet, and ${directory} already has one.`,
      EXIT.usage,
    );
  else if (TOPIC_OPTION_NAMES.some((name) => options[name] !== undefined))
    throw new CommandError(
      `The topics can be chosen only for a new fleet. The cluster gets those of the fleet in ${directory}.`,
      EXIT.usage,
    );
  else if (options.commandLifetime !== undefined)
    throw new CommandError(
      `--command-lifetime applies only to a new fleet. Set mqtt.command_lifetime in ${path.join(directory, 'polylog.toml')} instead.`,
      EXIT.usage,
    );
  try {
    await addMachines(directory, options, isNew, io);
  } catch (error) {
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    throw new CommandError(`Cannot write the machines' directories: ${error.message}`);
  }
}

function checkMachines(machines: readonly string[]): void {
  const refuse = (problem: string) => new CommandError(`--cluster ${problem}.`, EXIT.usage);
  if (machines.length < MACHINES.min || machines.length > MACHINES.max)
    throw refuse(
      `needs ${MACHINES.min} to ${MACHINES.max} machines, not ${machines.length}, as in hub-1,hub-2,hub-3`,
    );
  for (const [index, machine] of machines.entries()) {
    if (isLoopback(machine))
      throw refuse(
        `names ${machine}, which the other machines cannot reach. Give its name or network address`,
      );
    if (machines.indexOf(machine) < index) throw refuse(`names ${machine} twice`);
  }
}

async function createFleet(directory: string, options: ClusterOptions, io: CliIo): Promise<void> {
  // A new CA in a mistaken directory would lock the existing devices out, so a new fleet must be asked for.
  if (!options.secure || options.caKey !== undefined)
    throw new CommandError(
      `${directory} has no polylog.toml. Name the fleet's directory, or create a new fleet with --fleet --host NAME.`,
    );
  if ((options.host ?? []).every(isLoopback)) throw new CommandError(NEEDS_HOST, EXIT.usage);
  const exitCode = await init(directory, options, io, { showsNextSteps: false });
  if (exitCode !== EXIT.done) throw new CommandError('', exitCode);
}

async function addMachines(
  directory: string,
  options: ClusterOptions,
  isNew: boolean,
  io: CliIo,
): Promise<void> {
  const at = (name: string): string => path.join(directory, name);
  const { cluster: machines, host: addedHosts = [], caKey = at('ca.key') } = options;
  const fleet = await readFleet(directory, io.environment);
  const ca = await readAuthority(
    at('ca.pem'),
    path.resolve(io.workingDirectory, expandHome(caKey)),
    CA_KEY_HINT,
  );
  const certificate = await readCertificate(at('hub.pem'));
  const issued = certificate.verify(ca.certificate.publicKey) ? HUB_FILES : KAFKA_FILES;
  const { server, listener } = fleet.config.validated;
  const advertisedHosts = listener.map(({ advertised }) => advertised?.host);
  const hosts = [...addedHosts, server.public_host, ...advertisedHosts, ...hostsOf(certificate)].filter(
    (host): host is string => host !== undefined && !isLoopback(host),
  );
  const [publicHost] = hosts;
  if (publicHost === undefined) throw new CommandError(NEEDS_HOST, EXIT.usage);
  const hubCertificates = await readAllCertificates(at('hub.pem'));
  const plan = {
    machines,
    publicHost,
    issued,
    hubCertificates,
    secret: randomBytes(SECRET_BYTES).toString('hex'),
  };
  const files = await clusterFiles(fleet, plan, ca, hosts, io.environment);

  await mkdir(at(MACHINES_DIRECTORY), { mode: 0o700 });
  try {
    for (const { name } of files) await mkdir(path.dirname(at(name)), { recursive: true });
    await writeAll(directory, files);
  } catch (error) {
    await rm(at(MACHINES_DIRECTORY), { recursive: true });
    throw error;
  }
  const rows = machines.map((machine, index) => [
    `${MACHINES_DIRECTORY}/${directoryNameOf(machine)}/`,
    `node ${server.node_id + index} and its etcd member`,
  ]);
  rows.push([ETCD_FILES.caKey, "key of etcd's CA, needed only to renew certificates; keep it beside ca.key"]);
  const list = rows.map(([name, purpose]) => `  ${name!.padEnd(16)} ${purpose}\n`).join('');
  io.out(`Created in ${directory}:\n${list}\n${remainingSteps(plan, isNew ? undefined : server.data_dir)}`);
  for (const warning of [...fleet.warnings, ...ownCertificateWarnings(fleet, plan)])
    io.err(`warning: ${warning}\n`);
}

function* ownCertificateWarnings(
  { config, text }: SourceFleet,
  { machines, issued }: ClusterPlan,
): Generator<string> {
  if (issued === KAFKA_FILES)
    yield `hub.pem is from another CA, so renew it on every machine. Kafka listeners use ${issued.cert} instead, which covers the machine's name; their clients need ca.pem.`;
  for (const [index, { name, protocol, tls }] of config.validated.listener.entries()) {
    if (tls === undefined || usesHubCertificate(text, index)) continue;
    const names = protocol === 'kafka' ? ` It must also cover ${machines.join(', ')}.` : '';
    yield `Listener "${name}" keeps your own certificate, so renew it on every machine.${names}`;
  }
}
