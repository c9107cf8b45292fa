// Defines `polylog init`.
import { isIP } from 'node:net';
import { domainToASCII } from 'node:url';
import { InvalidArgumentError, Option } from 'commander';
import { isWildcard } from '../../config/address.ts';
import { exitCodeOf } from '../command-error.ts';
import type { CommandLine } from '../subcommands.ts';
import type { AddMachineOptions } from './cluster/add-machine.ts';
import type { ClusterOptions } from './cluster/init-cluster.ts';
import { lifetimeOption } from './command-lifetime.ts';
import { TOPIC_OPTION_NAMES, topicOptions } from './topic-options.ts';

const EXAMPLES = `
Examples:
  polylog init                                           write polylog.toml for local development
  polylog init --edge                                    flush less often, for an SD card or eMMC
  polylog init --secure                                  add TLS and an admin user, on loopback
  polylog init --secure --host hub.example,192.0.2.7 /etc/polylog
  polylog init --fleet --host hub.example                add topics and rules for devices and a backend
  polylog init --fleet --layout tasmota                  use a firmware's default topics
  polylog init --fleet --command-lifetime 10m            drop commands that have waited for 10 minutes
  polylog init --fleet --readings '{user}/up/#' --status '{user}/state' --commands '{user}/down/#'
  polylog init --cluster hub-1,hub-2,hub-3               spread this directory's fleet over three machines
  polylog init --fleet --host hub.example --cluster hub-1,hub-2,hub-3
  polylog init --add-machine hub-4                       write the directory of a further machine
  polylog init --renew --host other.example              renew the certificate, and add a name to it
  polylog init --renew --rsa                             add a certificate for devices that support only RSA

Only --renew replaces existing files: hub.pem, and the certificates of a cluster's machines. With --rsa, it adds a key to hub.key.
`;

export function addInitCommand({ program, io, finish }: CommandLine): void {
  const initCommand = program
    .command('init')
    .description('write a configuration file')
    .argument('[directory]', 'directory to write to, created if missing', '.')
    .option(
      '--edge',
      'for an SD card or eMMC: let occasional messages wait up to 250 ms for a shared flush, and keep up to 2 GiB',
    )
    .option('--secure', 'also write a local CA, a certificate and a random admin password')
    .addOption(
      new Option(
        '--fleet',
        'like --secure, plus topics, access rules for devices, and a backend user',
      ).implies({ secure: true }),
    )
    .option('--host <name>', 'accept remote clients under this name or IP address (repeatable)', addHosts)
    .option(
      '--cluster <machines>',
      'write a directory for each of these comma-separated machines, with a node and an etcd member; the first takes over the data',
      addHosts,
    )
    .option(
      '--rsa',
      'use RSA keys instead of ECDSA, for devices such as the ESP8266; with --renew, add an RSA certificate',
    )
    .addOption(
      new Option(
        '--renew',
        'only issue a new hub.pem from the existing CA, for its names and each --host; also renews the machines of --cluster',
      ).conflicts(['edge', 'cluster']),
    )
    .addOption(
      new Option(
        '--add-machine <name>',
        'only write the directory of a further machine for the cluster of --cluster',
      )
        .argParser(parseHost)
        .conflicts(['edge', 'secure', 'fleet', 'host', 'cluster', 'rsa', 'renew']),
    )
    .option(
      '--ca-key <file>',
      "with --renew, --cluster or --add-machine: the CA's key (default: ca.key in the directory)",
    );
  for (const option of [...topicOptions(), lifetimeOption()])
    initCommand.addOption(option.conflicts('renew'));
  initCommand
    .addHelpText('after', EXAMPLES)
    .action(
      async (
        directory: string,
        options: Partial<ClusterOptions & AddMachineOptions> & { readonly renew?: true },
        command,
      ) => {
        if (options.renew) {
          const { renew } = await import('./renew.ts');
          return finish(await exitCodeOf(io, () => renew(directory, options, io)));
        }
        const topicOption = TOPIC_OPTION_NAMES.find((name) => options[name] !== undefined);
        if (topicOption !== undefined && !options.fleet)
          command.error(`error: --${topicOption} requires --fleet`);
        if (options.commandLifetime !== undefined && !options.fleet)
          command.error('error: --command-lifetime requires --fleet');
        const { cluster, addMachine: name } = options;
        if (name !== undefined) {
          const { addMachine } = await import('./cluster/add-machine.ts');
          return finish(
            await exitCodeOf(io, () => addMachine(directory, { ...options, addMachine: name }, io)),
          );
        }
        if (cluster !== undefined) {
          const { initCluster } = await import('./cluster/init-cluster.ts');
          return finish(await exitCodeOf(io, () => initCluster(directory, { ...options, cluster }, io)));
        }
        if (options.caKey !== undefined)
          command.error('error: --ca-key requires --renew, --cluster or --add-machine');
        for (const name of ['host', 'rsa'] as const) {
          if (options[name] !== undefined && options.secure !== true)
            command.error(`error: --${name} requires --secure or --fleet`);
        }
        const { init } = await import('./init.ts');
        finish(await init(directory, options, io));
      },
    );
}

function addHosts(list: string, previous: readonly string[] = []): readonly string[] {
  return [...previous, ...list.split(',').map(parseHost)];
}

export function parseHost(text: string): string {
  const name = text.trim().replace(/^\[|[\].]$/g, '');
  if (isWildcard(name)) throw new InvalidArgumentError('It must be an address that clients connect to.');
  if (isIP(name) !== 0 && !name.includes('%')) return name;
  const ascii = /[/:?#\\]/.test(name) ? '' : domainToASCII(name);
  if (ascii.length <= 253 && /^\w[\w-]*(?:\.[\w-]+)*$/.test(ascii)) return ascii;
  throw new InvalidArgumentError('It must be a host name or an IP address, without a scheme or port.');
}
