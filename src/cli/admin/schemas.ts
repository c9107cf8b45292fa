import { type Command, Option } from 'commander';
import type { SchemaReference } from '../../../protocols/port/index.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { collect } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  print,
  printItems,
} from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { allVersions, ignoring, readable, type SchemaVersion, subjectPath } from './schema-versions.ts';

interface SchemaOptions extends AdminOptions {
  readonly type?: string;
  readonly reference?: readonly string[];
  readonly normalize?: boolean;
}

interface ConfigOptions extends AdminOptions {
  readonly compatibility?: string;
  readonly mode?: string;
  readonly reset?: boolean;
}

type DeletedOptions = AdminOptions & { readonly deleted?: boolean };

const EXAMPLES = `
Examples:
  polylog schemas register orders-value order.avsc
  polylog schemas list
  polylog schemas show orders-value
  polylog schemas import export.json
`;

const INVALID_SCHEMA = '42201';

export function addSchemaCommands(cli: CommandLine): void {
  const schemas = addCommandGroup(cli, 'schemas', 'manage the schema registry', EXAMPLES);
  addReadCommands(cli, schemas);
  addRegisterCommands(cli, schemas);
  addChangeCommands(cli, schemas);
  addTransferCommands(cli, schemas);
}

function addReadCommands(cli: CommandLine, schemas: Command): void {
  const { io } = cli;
  addAdminCommand(schemas, 'list', 'list subjects with their latest version', [
    'schemas list',
    'schemas list --search orders --deleted',
  ])
    .option('--search <text>', 'show only names that contain this text')
    .option('--deleted', 'include soft-deleted versions')
    .action(
      adminAction(cli, async (admin, options: DeletedOptions & { readonly search?: string }) => {
        const latest = await allVersions(admin, `latestOnly=true&deleted=${options.deleted === true}`);
        const found = latest.filter(({ subject }) => subject.includes(options.search ?? ''));
        await printVersions(io, options, found);
      }),
    );

  addAdminCommand(schemas, 'versions', "list a subject's versions", [
    'schemas versions orders-value',
    'schemas versions orders-value --deleted',
  ])
    .argument('<subject>')
    .option('--deleted', 'include soft-deleted versions')
    .action(
      adminAction(cli, async (admin, options: DeletedOptions, subject: string) => {
        const path = `${subjectPath(subject)}/versions`;
        const versions: SchemaVersion[] = [];
        for (const version of await admin.request<number[]>(
          'GET',
          `${path}?deleted=${options.deleted === true}`,
        ))
          versions.push(await admin.request('GET', `${path}/${version}?deleted=true`));
        await printVersions(io, options, versions);
      }),
    );

  addAdminCommand(schemas, 'show', 'print a schema', [
    'schemas show orders-value',
    'schemas show orders-value 2',
    'schemas show --id 7',
  ])
    .argument('[subject]')
    .argument('[version]', 'a number', 'latest')
    .option('--id <id>', 'the ID in a record, instead of a subject')
    .action(
      adminAction(
        cli,
        async (
          admin,
          options: AdminOptions & { id?: string },
          subject: string | undefined,
          version: string,
        ) => {
          if ((subject === undefined) === (options.id === undefined))
            throw new CommandError('Name either a subject or --id.', EXIT.usage);
          const path =
            subject === undefined
              ? `/schemas/ids/${encodeURIComponent(options.id!)}`
              : `${subjectPath(subject)}/versions/${encodeURIComponent(version)}?deleted=${version !== 'latest'}`;
          print(io, options, await admin.request<SchemaVersion>('GET', path), readable);
        },
      ),
    );
}

function addRegisterCommands(cli: CommandLine, schemas: Command): void {
  const { io } = cli;
  const addCommand = (name: string, description: string): Command =>
    addAdminCommand(schemas, name, description, [
      `schemas ${name} orders-value order.avsc`,
      `schemas ${name} orders-value order.proto --reference money.proto=money:1`,
    ])
      .argument('<subject>')
      .argument('<file>', 'the schema, or - for standard input')
      .addOption(
        new Option('--type <type>', 'default: by the extension .avsc, .json or .proto').choices([
          'avro',
          'json',
          'protobuf',
        ]),
      )
      .option('--reference <name=subject:version>', 'a schema that this one refers to (repeatable)', collect)
      .option('--normalize', 'ignore order and spelling that have no meaning');
  async function send<Body>(
    admin: AdminClient,
    path: string,
    options: SchemaOptions,
    file: string,
  ): Promise<Body> {
    const references = options.reference?.map(parseReference);
    const { readSchemaFile } = await import('./schema-file.ts');
    const { body, warnings, locate } = await readSchemaFile(io, file, options.type);
    for (const warning of warnings) io.err(`warning: ${escapeControlCharacters(warning)}\n`);
    const query = `verbose=true&normalize=${options.normalize === true}`;
    return admin
      .request<Body>('POST', `${path}/versions?${query}`, {
        body: { ...body, ...(references && { references }) },
      })
      .catch((error: unknown) => {
        if (!(error instanceof CommandError) || error.code !== INVALID_SCHEMA) throw error;
        throw new CommandError(locate(error.message), error.exitCode, { code: error.code });
      });
  }

  addCommand('register', "add a schema as a subject's next version").action(
    adminAction(cli, async (admin, options: SchemaOptions, subject: string, file: string) => {
      const result = await send<SchemaVersion>(admin, subjectPath(subject), options, file);
      print(io, options, result, ({ id, version }) => `Version ${version} of ${subject} has ID ${id}.\n`);
    }),
  );

  addCommand('check', 'check that a schema is compatible with a subject').action(
    adminAction(cli, async (admin, options: SchemaOptions, subject: string, file: string) => {
      const path = `/compatibility${subjectPath(subject)}`;
      const result = await send<{ is_compatible: boolean; messages: string[] }>(admin, path, options, file);
      const lines = result.is_compatible ? ['The schema is compatible.'] : result.messages;
      print(io, options, result, () => lines.map((line) => `${escapeControlCharacters(line)}\n`).join(''));
      if (!result.is_compatible) throw new CommandError(`The schema is incompatible with ${subject}.`);
    }),
  );
}

function addChangeCommands(cli: CommandLine, schemas: Command): void {
  const { io } = cli;
  addAdminCommand(schemas, 'config', 'show or set the compatibility level and mode', [
    'schemas config --compatibility full',
    'schemas config orders-value --mode readonly',
    'schemas config orders-value --reset',
  ])
    .argument('[subject]', 'default: the whole registry')
    .option(
      '--compatibility <level>',
      'none, or backward, forward or full, each with an optional _transitive',
    )
    .option('--mode <mode>', 'readwrite, readonly, readonly_override or import')
    .addOption(new Option('--reset', 'return to the defaults').conflicts(['compatibility', 'mode']))
    .action(
      adminAction(cli, async (admin, options: ConfigOptions, subject: string | undefined) => {
        const { compatibility, mode, reset } = options;
        const [configPath, modePath] = ['/config', '/mode'].map((root) =>
          subject === undefined ? root : subjectPath(subject, root),
        ) as [string, string];
        const setMode = () => admin.request('PUT', modePath, { body: { mode } });
        // The level cannot change in read-only mode.
        const isLocking = /^readonly/i.test(mode ?? '');
        if (mode !== undefined && !isLocking) await setMode();
        if (compatibility !== undefined) await admin.request('PUT', configPath, { body: { compatibility } });
        if (isLocking) await setMode();
        for (const path of reset ? [modePath, configPath] : [])
          await admin.request('DELETE', path).catch(ignoring('40408', '40409'));
        const settings = {
          ...(await admin.request<{ compatibilityLevel: string }>(
            'GET',
            `${configPath}?defaultToGlobal=true`,
          )),
          ...(await admin.request<{ mode: string }>('GET', `${modePath}?defaultToGlobal=true`)),
        };
        print(
          io,
          options,
          settings,
          () => `Compatibility: ${settings.compatibilityLevel}\nMode: ${settings.mode}\n`,
        );
      }),
    );

  addAdminCommand(schemas, 'delete', 'delete a subject or one version', [
    'schemas delete orders-value 1',
    'schemas delete orders-value --permanent',
  ])
    .argument('<subject>')
    .argument('[version]', 'a number (default: all versions)')
    .option('--permanent', 'also remove the schemas, so that their records can no longer be decoded')
    .action(
      adminAction(
        cli,
        async (admin, options: AdminOptions & { permanent?: boolean }, subject: string, version?: string) => {
          const pathOf = (one?: string | number) =>
            subjectPath(subject) + (one === undefined ? '' : `/versions/${encodeURIComponent(one)}`);
          const softly = admin.request<number | number[]>('DELETE', pathOf(version));
          let deleted = await (options.permanent ? softly.catch(ignoring('40404', '40406')) : softly);
          // After the first step, "latest" may name another version.
          const target = typeof deleted === 'number' ? deleted : version;
          if (options.permanent) deleted = await admin.request('DELETE', `${pathOf(target)}?permanent=true`);
          const result = { subject, versions: [deleted].flat(), permanent: options.permanent === true };
          const verb = result.permanent ? 'Permanently deleted' : 'Soft-deleted';
          print(io, options, result, () => `${verb} ${subject}, version ${result.versions.join(', ')}.\n`);
        },
      ),
    );
}

function addTransferCommands(cli: CommandLine, schemas: Command): void {
  const { io } = cli;
  addAdminCommand(schemas, 'import', "copy another registry's schemas with their IDs and versions", [
    'schemas import export.json',
    'schemas import https://registry.example.com',
  ])
    .argument('<source>', "a registry's URL, a file with its GET /schemas response, or - for standard input")
    .option('--renumber', "move the hub's colliding versions after the imported ones")
    .addHelpText('after', 'Set POLYLOG_SOURCE_AUTH to user:password if the source needs a login.\n')
    .action(
      adminAction(
        cli,
        async (admin, options: AdminOptions & { readonly renumber?: boolean }, source: string) => {
          const { importSchemas } = await import('./schema-import.ts');
          const result = await importSchemas(admin, source, io, options.renumber === true);
          print(
            io,
            options,
            result,
            () => `Imported ${result.versions} versions of ${result.subjects} subjects.\n`,
          );
          for (const warning of result.warnings) io.err(`warning: ${escapeControlCharacters(warning)}\n`);
          if (result.failures.length > 0)
            throw new CommandError(
              `${result.failures.join('\n')}\nThe import is incomplete; the command can be repeated.`,
            );
        },
      ),
    );
}

function printVersions(io: CliIo, options: AdminOptions, versions: readonly SchemaVersion[]): Promise<void> {
  return printItems(io, options, versions, ['SUBJECT', 'VERSION', 'ID', 'TYPE', 'STATE'], (one) => [
    one.subject,
    one.version,
    one.id,
    one.schemaType ?? 'AVRO',
    one.deleted ? 'deleted' : 'active',
  ]);
}

function parseReference(text: string): SchemaReference {
  const [, name, subject, version] = /^([^=]+)=(.+):(\d+)$/.exec(text) ?? [];
  if (name === undefined || subject === undefined)
    throw new CommandError(`Invalid reference "${text}". Use name=subject:version.`, EXIT.usage);
  return { name, subject, version: Number(version) };
}
