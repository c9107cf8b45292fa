// Builds the command tree. Commands import their heavy dependencies lazily to keep startup fast.

import { Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import { packageVersion } from '../package-files.ts';
import { addAccessCommands } from './admin/access.ts';
import { addBridgeCommands } from './admin/bridges.ts';
import { addClientCommands } from './admin/clients.ts';
import { addClockCommands } from './admin/clock.ts';
import { addClusterCommands } from './admin/cluster.ts';
import { addDelayedCommands } from './admin/delayed.ts';
import { addDeviceCommands } from './admin/devices.ts';
import { addGroupCommands } from './admin/groups.ts';
import { addHealthCommand } from './admin/health.ts';
import { addLastCommand } from './admin/last.ts';
import { addMappingCommands } from './admin/mapping.ts';
import { addNodeCommands } from './admin/nodes.ts';
import { addPartitionCommands } from './admin/partitions.ts';
import { addQueueCommands } from './admin/queues.ts';
import { addQuotaCommands } from './admin/quotas.ts';
import { addReloadCommand } from './admin/reload.ts';
import { addRetainedCommands } from './admin/retained.ts';
import { addSchemaCommands } from './admin/schemas.ts';
import { addScrubCommand } from './admin/scrub.ts';
import { addSeriesCommand } from './admin/series.ts';
import { addSessionCommands } from './admin/sessions.ts';
import { addSinkCommands } from './admin/sinks.ts';
import { addStatusCommand } from './admin/status.ts';
import { addOffsetsCommand, addTopicCommands } from './admin/topics.ts';
import { addTransactionCommands } from './admin/transactions.ts';
import { addUserCommands } from './admin/users.ts';
import { addVolumeCommands } from './admin/volumes.ts';
import { addAliases } from './aliases.ts';
import { outputOption } from './arguments.ts';
import { addBackupCommands } from './backup/commands.ts';
import { addBenchCommands } from './bench/command.ts';
import { addCompletionCommand } from './completion.ts';
import { addExplainCommand } from './explain.ts';
import { groupCommands } from './help-groups.ts';
import { addImportCommands } from './import/command.ts';
import { addInitCommand } from './init/command.ts';
import { addLogCommands } from './log/commands.ts';
import { addConsumeCommands } from './messages/consume.ts';
import { addMqttClientCommands } from './messages/mqtt-client.ts';
import { addProduceCommand } from './messages/produce.ts';
import { addProvisioningCommand } from './provisioning/command.ts';
import { addSendCommands } from './sending/command.ts';
import type { CheckOptions } from './server/check.ts';
import type { ConfigOptions } from './server/config-option.ts';
import type { CommandLine } from './subcommands.ts';
import { type CliIo, EXIT } from './terminal/cli-io.ts';
import { withTerminalEscaping } from './terminal/escape.ts';
import { addTopicOptions } from './topic-argument.ts';

const EXAMPLES = `
Examples:
  polylog init --fleet --host hub.example.com            write the files of a secured hub for devices
  polylog start                                          run with the default configuration
  polylog start --config gateway.toml                    run with a configuration file
  polylog start --set listener.kafka.bind=127.0.0.1:9192 --set server.data_dir=/tmp/hub
  polylog check --config gateway.toml                    validate a configuration file
  polylog check --print                                  show the effective configuration
  polylog devices add pump-7                             create a device's login
  polylog devices send pump-7 stop                       send it a command, and print the receipt
  polylog log dump data orders:0 --from 1000 | head      inspect log files
  polylog transactions list                              list the transactions of a running hub

--config defaults to POLYLOG_CONFIG, then polylog.toml in the working directory, then the packaged configuration.
Exit codes: 0 success, 1 failure, 2 usage error, 3 a running hub cannot be reached.
`;

const START_EXAMPLES = `
Examples:
  polylog start
  polylog start --demo                                   try the hub with simulated devices
  polylog start --config gateway.toml
  polylog start --set listener.kafka.bind=127.0.0.1:9192 --set server.data_dir=/tmp/hub
  POLYLOG__LOG__LEVEL=debug polylog start                override any setting; see docs/reference/configuration.md

SIGTERM and Ctrl-C stop the hub within 5 s, or longer with thousands of partitions. A second signal exits immediately,
without losing acknowledged records.
SIGHUP reloads the configuration. Exit codes: 0 stopped, 1 could not start or failed, 2 usage error.
`;

const CHECK_EXAMPLES = `
Examples:
  polylog check
  polylog check --config gateway.toml --set listener.kafka.bind=0.0.0.0:9092
  polylog check --output json | jq 'select(.severity == "error")'
  polylog check --print                                  show each effective value and its source
  polylog check --schema > polylog.schema.json           for editors: #:schema ./polylog.schema.json

An invalid file is an error (exit code 1). A problem with the current machine, such as a port in use,
a full disk or an unresolvable host name, is a warning.
`;

/** Runs one command and returns its exit code. */
export async function runCommandLine(argv: readonly string[], io: CliIo): Promise<number> {
  // Node decodes arguments as UTF-8, so the original bytes are no longer available.
  if (argv.some((argument) => argument.includes('\ufffd')))
    io.err(
      'warning: an argument contains U+FFFD, so it was probably not UTF-8. Pass binary data on standard input.\n',
    );
  if (usesHelpAsHost(argv)) {
    io.err('error: -h prints help. Name the host with --url HOST:PORT.\n');
    return EXIT.usage;
  }
  let exitCode: number = EXIT.done;
  const program = buildProgram(io, (code) => {
    exitCode = code;
  });
  try {
    await program.parseAsync([...argv], { from: 'user' });
    return exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander also throws after printing help or the version.
    return error.exitCode === 0 ? EXIT.done : EXIT.usage;
  }
}

/** Detects mosquitto_pub's `-h HOST -t TOPIC`, which would print help and exit 0 without publishing. */
function usesHelpAsHost(argv: readonly string[]): boolean {
  if (!['pub', 'publish', 'sub', 'subscribe'].includes(argv[0] ?? '')) return false;
  return argv.some((argument, index) => argument === '-h' && /^[^-]/.test(argv[index + 1] ?? ''));
}

function buildProgram(io: CliIo, finish: (exitCode: number) => void): Command {
  const program = new Command('polylog')
    .description('A message hub that serves Kafka and MQTT clients from one log.')
    .version(packageVersion(), '-V, --version', 'print the version')
    .helpOption('-h, --help', 'print help')
    .helpCommand('help [command]', 'print help on a command')
    .addHelpText('after', EXAMPLES)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => io.out(text),
      writeErr: (text) => io.err(text),
    });

  addConfigOptions(program.command('start'))
    .description('run the hub until SIGTERM or SIGINT')
    .option('--demo', 'run a simulated fleet in a temporary directory; ignores --config')
    .option(
      '--accept-shorter-retention',
      'after a restore, start although the file keeps less data than the original hub',
    )
    .addHelpText('after', START_EXAMPLES)
    .action(async (options: ConfigOptions & { readonly demo?: true }) => {
      if (options.demo) return finish(await (await import('./demo/demo.ts')).startDemo(options, io));
      const { start } = await import('./server/start.ts');
      finish(await start(options, io));
    });

  addConfigOptions(program.command('check'))
    .description('validate a configuration file')
    .option('--print', 'show the effective configuration, each value with its source')
    .addOption(new Option('--schema', 'print the JSON Schema of the file, for editors').conflicts('print'))
    .addOption(outputOption('table'))
    .addHelpText('after', CHECK_EXAMPLES)
    .action(async (options: CheckOptions) => {
      const { check } = await import('./server/check.ts');
      finish(await check(options, io));
    });

  const cli: CommandLine = { program, io: withTerminalEscaping(io), finish };
  addInitCommand(cli);
  addStatusCommand(cli);
  addHealthCommand(cli);
  addScrubCommand(cli);
  addClockCommands(cli);
  addVolumeCommands(cli);
  addReloadCommand(cli);
  addClusterCommands(cli, addConfigOptions);
  addNodeCommands(cli);
  addPartitionCommands(cli);
  addTopicCommands(cli);
  addOffsetsCommand(cli);
  addGroupCommands(cli);
  addConsumeCommands(cli);
  addProduceCommand(cli);
  const devices = addDeviceCommands(cli);
  addSendCommands(cli, devices);
  addProvisioningCommand(cli, devices);
  addClientCommands(cli);
  addSessionCommands(cli);
  addBridgeCommands(cli);
  addSinkCommands(cli);
  addSchemaCommands(cli);
  addDelayedCommands(cli);
  addRetainedCommands(cli);
  addLastCommand(cli);
  addSeriesCommand(cli);
  addMappingCommands(cli);
  addMqttClientCommands(cli);
  addUserCommands(cli);
  addAccessCommands(cli);
  addBackupCommands(cli);
  addImportCommands(cli);
  addLogCommands(cli);
  addQueueCommands(cli);
  addTransactionCommands(cli);
  addQuotaCommands(cli);
  addBenchCommands(cli);
  addExplainCommand(cli);
  addCompletionCommand(cli);
  program
    .command('version')
    .description('print the version')
    .action(() => io.out(`${packageVersion()}\n`));
  addTopicOptions(program);
  addAliases(program);
  groupCommands(program);
  addUsageHints(program, 'polylog');
  return program;
}

function addUsageHints(command: Command, path: string): void {
  command.showHelpAfterError(`(run ${path} --help for usage)`);
  for (const child of command.commands) addUsageHints(child, `${path} ${child.name()}`);
}

function addConfigOptions(command: Command): Command {
  return command
    .option('-c, --config <file>', 'configuration file (TOML)')
    .addOption(
      new Option('--set <key=value>', 'override a setting, as section.key=value (repeatable)').argParser(
        addSetting,
      ),
    );
}

function addSetting(setting: string, previous: readonly string[] | undefined): readonly string[] {
  if (!/^[^=]+=/.test(setting)) throw new InvalidArgumentError('It must be section.key=value.');
  return [...(previous ?? []), setting];
}
