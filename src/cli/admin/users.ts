// `polylog users`: manages users and their passwords.
import { type Command, Option } from 'commander';
import type { Role } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { RuleItem } from '../../admin/security/rules.ts';
import type { UserDeletion, UserItem } from '../../admin/security/users.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { readNewPassword } from '../credentials/password.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addListCommand,
  adminAction,
  type CommandLine,
  print,
  printItems,
} from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import type { Cell } from '../terminal/table.ts';
import { ruleTable } from './access.ts';
import { readImportFile, rejectInvalidLines } from './import-file.ts';
import { addTokenCommands, userPath } from './tokens.ts';

interface UserOptions extends AdminOptions {
  readonly role?: Role | 'none';
  readonly withoutPassword?: boolean;
  readonly newPassword?: boolean;
  readonly passwordHash?: string;
}

interface DeleteOptions extends AdminOptions {
  readonly external?: boolean;
}

interface ImportOptions extends AdminOptions {
  readonly dryRun?: boolean;
  readonly plain?: boolean;
  readonly overwrite?: boolean;
}

const USERS_PATH = '/api/v1/users';
const IMPORT_CONCURRENCY = 4;
const ROLES = ['admin', 'operator', 'viewer'];
const HEADINGS = ['USER', 'ROLE', 'PASSWORD', 'SCRAM', 'TOKENS', 'SOURCE'];
const PASSWORD_HELP = 'The new password comes from POLYLOG_NEW_PASSWORD, a prompt or standard input.\n';
const EXAMPLES = `
Examples:
  polylog users create pump7
  polylog users tokens create grafana --expires 90d
  polylog users import /etc/mosquitto/passwd
`;
const HASH_EXAMPLES = `
Examples:
  polylog users hash
  polylog users hash < password.txt

${PASSWORD_HELP}`;

export function addUserCommands(cli: CommandLine): void {
  const { io } = cli;
  const users = addCommandGroup(cli, 'users', 'manage users and API tokens', EXAMPLES);
  addListCommand<UserItem>(cli, users, {
    description: 'list users',
    nameField: 'name',
    path: USERS_PATH,
    headings: HEADINGS,
    toCells: userCells,
  });
  addChangeCommands(cli, users);
  addAdminCommand(users, 'delete', 'delete a user, its tokens and its run-time allow rules', [
    'users delete pump7',
    'users delete pump7 --external',
  ])
    .argument('<name>')
    .option('--external', 'end the sessions of a user of the login service, a JWT or a certificate')
    .action(
      adminAction(cli, (admin, options: DeleteOptions, name: string) => deleteUser(admin, name, options, io)),
    );
  addTokenCommands(cli, users);
  users
    .command('hash')
    .description('print a password_hash value for the configuration file')
    .addHelpText('after', HASH_EXAMPLES)
    .action(async (_options, command: Command) => {
      const { hashPassword } = await import('../../security/users/hashing.ts');
      const password = await readNewPassword(io).catch(({ message }: Error) => command.error(message));
      io.out(`${await hashPassword(password)}\n`);
    });
  addAdminCommand(users, 'import', 'add the users of a Mosquitto password file', [
    'users import /etc/mosquitto/passwd --dry-run',
    'users import /etc/mosquitto/passwd',
    'users import passwords.txt --plain',
  ])
    .argument('<file>', 'the password file, or - for standard input')
    .option('--plain', 'the lines are name:password, with plaintext passwords')
    .option('--dry-run', 'list the users that would be imported')
    .option('--overwrite', 'replace the passwords of existing users instead of skipping them')
    .action(
      adminAction(cli, (admin, options: ImportOptions, file: string) =>
        importUsers(admin, file, options, io),
      ),
    );
}

async function deleteUser(
  admin: AdminClient,
  name: string,
  options: DeleteOptions,
  io: CliIo,
): Promise<void> {
  if (options.external) {
    await admin.request('DELETE', `${userPath(name)}?external=true`);
    return print(io, options, { deleted: name }, () => `Ended any sessions of user ${name}.\n`);
  }
  const rules = await admin.request<UserDeletion | undefined>('DELETE', `${userPath(name)}?rules=true`);
  const section = (title: string, rules: readonly RuleItem[] = []): string =>
    rules.length === 0 ? '' : `${title}:\n${ruleTable(rules, io.columns)}`;
  print(io, options, { deleted: name, ...rules }, () =>
    [
      `Deleted user ${name}.\n`,
      section('Deleted rules', rules?.deletedRules),
      section('Rules that remain, and apply to a new user of this name', rules?.keptRules),
    ].join(''),
  );
}

function addChangeCommands(cli: CommandLine, users: Command): void {
  const { io } = cli;
  addPasswordCommand(users, 'create', 'create a user', [
    'users create pump7',
    'users create grafana --role viewer --without-password',
  ])
    .alias('add')
    .addOption(new Option('--role <role>', 'default: none, so only access rules apply').choices(ROLES))
    .addOption(
      new Option('--without-password', 'for users with a token, JWT or certificate').conflicts(
        'passwordHash',
      ),
    )
    .action(
      adminAction(cli, async (admin, options: UserOptions, name: string) => {
        const body = { name, role: options.role, ...(await passwordChange(options, io)) };
        print(
          io,
          options,
          await admin.request('POST', USERS_PATH, { body }),
          () => `Created user ${name}.\n`,
        );
      }),
    );
  addPasswordCommand(users, 'passwd', "change a user's password", [
    'users passwd pump7',
    'users passwd pump7 < password.txt',
  ]).action(
    adminAction(cli, async (admin, options: UserOptions, name: string) => {
      const user = await admin.request('PATCH', userPath(name), { body: await passwordChange(options, io) });
      print(io, options, user, () => `Changed the password of ${name}.\n`);
    }),
  );
  addAdminCommand(users, 'alter', "change a user's role", [
    'users alter maria --role operator --new-password',
    'users alter maria --role none',
  ])
    .argument('<name>')
    .addOption(new Option('--role <role>', 'the new role').choices([...ROLES, 'none']).makeOptionMandatory())
    .addOption(
      new Option('--new-password', 'also set a password, which a first role needs').conflicts(
        'passwordStdin',
      ),
    )
    .addHelpText('after', PASSWORD_HELP)
    .action(
      adminAction(cli, async (admin, options: UserOptions, name: string) => {
        const password = options.newPassword ? await readNewPassword(io) : undefined;
        const body = { role: options.role === 'none' ? null : options.role, password };
        const user = await admin.request<UserItem>('PATCH', userPath(name), { body });
        await printItems(io, options, [user], HEADINGS, userCells);
      }),
    );
}

function addPasswordCommand(parent: Command, name: string, description: string, examples: string[]): Command {
  const command = addAdminCommand(parent, name, description, examples)
    .argument('<name>')
    .option('--password-hash <hash>', 'set a hash from polylog users hash or mosquitto_passwd')
    .addHelpText('after', PASSWORD_HELP);
  // Here, standard input holds the new password and never the caller's.
  command.options.find(({ long }) => long === '--password-stdin')?.hideHelp();
  return command.hook('preAction', () => void command.setOptionValue('passwordStdin', false));
}

async function passwordChange({ withoutPassword, passwordHash }: UserOptions, io: CliIo): Promise<object> {
  return withoutPassword || passwordHash !== undefined
    ? { passwordHash }
    : { password: await readNewPassword(io) };
}

async function importUsers(
  admin: AdminClient,
  file: string,
  options: ImportOptions,
  io: CliIo,
): Promise<void> {
  const { parseMosquittoPasswords } = await import('../../security/users/mosquitto-passwords.ts');
  const { users, problems } = parseMosquittoPasswords(
    await readImportFile(file, io),
    options.plain ? 'password' : 'hash',
  );
  rejectInvalidLines(file, problems);
  if (users.length === 0) throw new CommandError(`${file} contains no users.`);
  const sources = new Map<string, UserItem['source']>();
  try {
    for await (const { name, source } of admin.items<UserItem>(USERS_PATH)) sources.set(name, source);
  } catch (error) {
    // A dry run can check a file without a hub or a login.
    if (!options.dryRun || !(error instanceof CommandError)) throw error;
    io.err(`warning: the list may include users that already exist: ${error.message}\n`);
  }
  const accepted = users.filter(({ line, name }) => {
    const source = sources.get(name);
    if (source === undefined || (source === 'runtime' && options.overwrite)) return true;
    const reason = source === 'file' ? 'is in the configuration file' : 'exists; see --overwrite';
    io.err(`${file}:${line}: skipped: user "${name}" ${reason}\n`);
    return false;
  });
  if (options.dryRun) {
    const names = accepted.map(({ name }) => ({ name }));
    return printItems(io, options, names, ['USER'], ({ name }) => [name]);
  }
  let imported = 0;
  await mapConcurrently(accepted, IMPORT_CONCURRENCY, async ({ name, password, passwordHash }) => {
    if (sources.has(name)) await admin.request('PATCH', userPath(name), { body: { password, passwordHash } });
    else await admin.request('POST', USERS_PATH, { body: { name, password, passwordHash } });
    imported++;
    io.progress?.(`${imported} of ${accepted.length}`);
  }).finally(() => io.progress?.(''));
  const skipped = users.length - imported;
  print(io, options, { imported, skipped }, () => `Users imported: ${imported}. Skipped: ${skipped}.\n`);
}

function userCells({ name, role, hasPassword, scram, tokens, source }: UserItem): readonly Cell[] {
  const mechanisms = scram.map(({ mechanism }) => mechanism.replace('scram-', '')).join(',');
  return [name, role, hasPassword ? 'yes' : 'no', mechanisms || null, tokens.length, source];
}
