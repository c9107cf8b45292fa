// `polylog access`: manages and tests access rules.
import { type Command, Option } from 'commander';
import type { AccessRule } from '../../../protocols/port/index.ts';
import type { AddedRules, DecisionItem, RuleItem } from '../../admin/security/rules.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { collect } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addDeleteCommand,
  addListCommand,
  adminAction,
  type CommandLine,
  print,
  printItems,
} from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { type Cell, table } from '../terminal/table.ts';
import { readImportFile, rejectInvalidLines } from './import-file.ts';

interface ResourceOptions extends AdminOptions {
  readonly mqtt?: readonly string[];
  readonly topic?: readonly string[];
  readonly group?: readonly string[];
  readonly transactionalId?: readonly string[];
  readonly cluster?: true;
  readonly from?: string;
  readonly clientId?: readonly string[];
  readonly force?: true;
}

interface ImportOptions extends AdminOptions {
  readonly dryRun?: boolean;
}

const RULES_PATH = '/api/v1/access/rules';
const IMPORT_NOTE =
  'a subscription that can receive nothing is refused in SUBACK, whereas Mosquitto grants it and delivers nothing';
const RULES_PER_REQUEST = 500;
const RULE_HEADINGS = ['USER', 'EFFECT', 'OPERATIONS', 'KIND', 'NAME', 'FROM'];
const HEADINGS = ['ID', ...RULE_HEADINGS, 'SOURCE'];
const OPERATIONS = 'read, write, create, delete, alter, describe, describe-configs or alter-configs';
const RESOURCE_FLAGS = '--mqtt, --topic, --group, --transactional-id, --cluster and --client-id';
const EXAMPLES = `
Examples:
  polylog access allow '*' read,write --mqtt 'plant/{user}/#'
  polylog access deny pump7 all --topic 'billing*'
  polylog access allow '*' write --client-id '{user}'
  polylog access test pump7 write --mqtt plant/pump7/temp
`;

export function addAccessCommands(cli: CommandLine): void {
  const access = addCommandGroup(cli, 'access', 'manage and test access rules', EXAMPLES);
  addListCommand<RuleItem>(cli, access, {
    description: 'list rules',
    nameField: 'id',
    path: RULES_PATH,
    headings: HEADINGS,
    toCells: itemCells,
  });
  addRuleCommand(cli, access, 'allow');
  addRuleCommand(cli, access, 'deny');
  addDeleteCommand(cli, access, {
    verb: 'delete',
    description: 'delete a rule',
    argument: '<id>',
    example: '5f0c1e7a92b3d846',
    resultKey: 'deleted',
    resourcePath: (id) => `${RULES_PATH}/${encodeURIComponent(id)}`,
    format: (id) => `Deleted rule ${id}.`,
  });
  addTestCommand(cli, access);
  addAdminCommand(access, 'import', 'add the rules of a Mosquitto ACL file', [
    'access import /etc/mosquitto/acl --dry-run',
    'access import /etc/mosquitto/acl',
  ])
    .argument('<file>', 'the ACL file, or - for standard input')
    .option('--dry-run', 'print the rules without adding them')
    .action(
      adminAction(cli, (admin, options: ImportOptions, file: string) =>
        importRules(admin, file, options, cli.io),
      ),
    );
}

function addRuleCommand(cli: CommandLine, parent: Command, effect: AccessRule['effect']): void {
  const command = addAdminCommand(
    parent,
    effect,
    `add a rule to ${effect} operations; a name ending in * is a prefix, except with --mqtt`,
    [
      `access ${effect} pump7 read,write --mqtt 'plant/7/#'`,
      `access ${effect} billing read --topic orders --topic payments`,
      `access ${effect} billing read --group 'billing-*' --from 10.0.0.0/8`,
    ],
  );
  addResourceOptions(command, 'Resource (one kind; repeat it for several rules):')
    .argument('<user>', 'a user name, or * for every user')
    .argument('<operations>', `comma-separated: all, ${OPERATIONS}`)
    .option('--from <cidr>', 'apply only to these client addresses')
    .option('--force', 'accept * in an MQTT filter, as a literal character')
    .action(
      adminAction(cli, async (admin, options: ResourceOptions, user: string, operationList: string) => {
        const operations = operationList.split(',').map((operation) => operation.trim().toLowerCase());
        const rules = namedResources(options).map(({ kind, name }) => {
          const prefixed = kind !== 'mqtt' && name !== '*' && name.endsWith('*');
          return {
            user,
            from: options.from,
            effect,
            operations,
            kind,
            name: prefixed ? name.slice(0, -1) : name,
            prefixed,
          };
        });
        // `--mqtt a --client-id b` reads like one rule with a condition, and two rules would grant more.
        if (new Set(rules.map(({ kind }) => kind)).size !== 1)
          throw new CommandError(`Specify exactly one of ${RESOURCE_FLAGS}. It can be repeated.`, EXIT.usage);
        const body = { rules, force: options.force };
        const { items, warnings = [] } = await admin.request<AddedRules>('POST', RULES_PATH, { body });
        for (const warning of warnings) cli.io.err(`warning: ${escapeControlCharacters(warning)}\n`);
        await printItems(cli.io, options, items, HEADINGS, itemCells);
      }),
    );
}

function addTestCommand(cli: CommandLine, parent: Command): void {
  const command = addAdminCommand(
    parent,
    'test',
    'show a decision and its rule; exit with code 1 if denied',
    [
      'access test pump7 write --mqtt plant/7/temp',
      'access test billing read --topic orders --from 10.0.0.5',
    ],
  );
  addResourceOptions(command, 'Resource (exactly one):')
    .argument('<user>')
    .argument('<operation>', OPERATIONS)
    .option('--from <address>', "the client's address (default: this machine's)")
    .action(
      adminAction(cli, async (admin, options: ResourceOptions, user: string, operation: string) => {
        const { from, clientId, ...others } = options;
        if (clientId !== undefined && clientId.length > 1)
          throw new CommandError('A test takes --client-id only once.', EXIT.usage);
        const body = {
          user,
          operation: operation.toLowerCase(),
          from,
          clientId: clientId?.[0],
          ...selectedResource(namedResources(others).length > 0 ? others : options),
        };
        const decision = await admin.request<DecisionItem>('POST', '/api/v1/access/test', { body });
        print(cli.io, options, decision, ({ allowed, reason, rule }, columns) => {
          const details = rule === null ? '' : `\n${ruleTable([rule], columns)}`;
          return `${allowed ? 'ALLOWED' : 'DENIED'}\n${reason}\n${details}`;
        });
        if (!decision.allowed) throw new CommandError('');
      }),
    );
}

function addResourceOptions(command: Command, heading: string): Command {
  const options = [
    new Option('--mqtt <filter>', 'an MQTT topic or filter'),
    new Option('-t, --topic <name>', 'a Kafka topic, in every protocol'),
    new Option('-g, --group <name>', 'a consumer group'),
    new Option('--transactional-id <id>', 'a transactional ID'),
    new Option('--cluster', 'the hub itself'),
    new Option(
      '--client-id <id>',
      'an MQTT client ID; in a test of another resource, the value of {client_id}',
    ),
  ];
  for (const option of options) {
    if (option.required) option.argParser(collect);
    command.addOption(option.helpGroup(heading));
  }
  return command;
}

interface Resource {
  readonly kind: string;
  readonly name: string;
}

function namedResources({
  mqtt,
  topic,
  group,
  transactionalId,
  cluster,
  clientId,
}: ResourceOptions): Resource[] {
  const names = {
    mqtt,
    topic,
    group,
    'transactional-id': transactionalId,
    cluster: cluster && ['*'],
    'client-id': clientId,
  };
  return Object.entries(names).flatMap(([kind, values = []]) => values.map((name) => ({ kind, name })));
}

function selectedResource(options: ResourceOptions): Resource {
  const [resource, ...extraResources] = namedResources(options);
  if (resource !== undefined && extraResources.length === 0) return resource;
  throw new CommandError(`Specify exactly one of ${RESOURCE_FLAGS}.`, EXIT.usage);
}

async function importRules(
  admin: AdminClient,
  file: string,
  options: ImportOptions,
  io: CliIo,
): Promise<void> {
  const { parseMosquittoAcl } = await import('../../security/rules/mosquitto-acl.ts');
  const { rules, errors, warnings } = parseMosquittoAcl(await readImportFile(file, io));
  rejectInvalidLines(file, errors);
  if (rules.length === 0) throw new CommandError(`${file} contains no rules.`);
  for (const { line, message } of warnings) io.err(`${file}:${line}: warning: ${message}\n`);
  io.err(`${file}: note: ${IMPORT_NOTE}\n`);
  if (options.dryRun) return printItems(io, options, rules, RULE_HEADINGS, ruleCells);
  // Deny rules go first, so that an interrupted import never grants more than the file does.
  const orderedRules = ['deny', 'allow'].flatMap((effect) => rules.filter((rule) => rule.effect === effect));
  // Mosquitto also takes `*` literally.
  const force = rules.some(({ name }) => name.includes('*')) || undefined;
  for (let start = 0; start < orderedRules.length; start += RULES_PER_REQUEST)
    await admin.request('POST', RULES_PATH, {
      body: { rules: orderedRules.slice(start, start + RULES_PER_REQUEST), force },
    });
  print(io, options, { imported: rules.length }, ({ imported }) => `Rules imported: ${imported}.\n`);
}

function ruleCells({
  user,
  effect,
  operations,
  kind,
  name,
  prefixed,
  overridable,
  from,
}: AccessRule): readonly Cell[] {
  return [
    user,
    overridable ? `${effect} (overridable)` : effect,
    operations.join(','),
    kind,
    prefixed ? `${name}*` : name,
    from ?? null,
  ];
}

export function ruleTable(rules: readonly RuleItem[], columns: number | undefined): string {
  return table(HEADINGS, rules.map(itemCells), columns);
}

function itemCells(rule: RuleItem): readonly Cell[] {
  return [rule.id, ...ruleCells(rule), rule.source];
}
