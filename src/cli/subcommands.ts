// Helpers for defining admin commands and printing their results.

import type { Command } from 'commander';
import { escapeControlCharacters } from '../control-characters.ts';
import { type AdminClient, type AdminOptions, addAdminOptions, withAdmin } from './admin-client.ts';
import { CommandError } from './command-error.ts';
import type { CliIo } from './terminal/cli-io.ts';
import { type Cell, table } from './terminal/table.ts';
import { mqttTopicHint } from './topic-argument.ts';

export interface CommandLine {
  readonly program: Command;
  readonly io: CliIo;
  finish(exitCode: number): void;
}

const EXIT_CODES = '\nExit codes: 0 success, 1 failure, 2 usage error, 3 the hub cannot be reached.\n';

export function addCommandGroup(
  { program }: CommandLine,
  name: string,
  description: string,
  examples: string,
): Command {
  return program
    .command(name)
    .description(description)
    .addHelpText('after', examples + EXIT_CODES);
}

/** Adds a command that calls the admin API. `examples` is help text, or command lines without `polylog`. */
export function addAdminCommand(
  parent: Command,
  name: string,
  description: string,
  examples: string | readonly string[],
  { isDefault = false } = {},
): Command {
  const text =
    typeof examples === 'string'
      ? examples
      : ['\nExamples:', ...examples.map((line) => `  polylog ${line}`), ''].join('\n');
  return addAdminOptions(parent.command(name, { isDefault }))
    .aliases(name === 'list' ? ['ls'] : [])
    .description(description)
    .addHelpText('after', text + EXIT_CODES);
}

/** Wraps `run` as a commander action that receives an admin client and sets the exit code. */
export function adminAction<Arguments extends readonly unknown[], Options extends AdminOptions>(
  { io, finish }: CommandLine,
  run: (admin: AdminClient, options: Options, ...args: Arguments) => Promise<void>,
): (...args: [...Arguments, Options, Command]) => Promise<void> {
  return async (...args) => {
    const options = args.at(-2) as Options; // commander passes the command last
    const operands = args.slice(0, -2) as unknown as Arguments;
    const runWithHint = async (admin: AdminClient): Promise<void> => {
      try {
        await run(admin, options, ...operands);
      } catch (error) {
        if (!(error instanceof CommandError) || error.field !== 'topic') throw error;
        const hint = await mqttTopicHint(
          admin,
          ['topic' in options ? options.topic : operands[0]].flat().map(String),
        );
        throw hint === undefined ? error : new CommandError(`${error.message}\n${hint}`, error.exitCode);
      }
    };
    finish(await withAdmin(options, io, runWithHint));
  };
}

/** Adds a `list` subcommand with `--search`. */
export function addListCommand<Item>(
  cli: CommandLine,
  parent: Command,
  list: {
    readonly description: string;
    /** The JSON field that holds an item's name. */
    readonly nameField: string;
    readonly path: string;
    readonly headings: readonly string[];
    toCells(item: Item): readonly Cell[];
    /** Lines to print below the table, where they are not truncated. */
    toNotes?(item: Item): readonly string[];
  },
): void {
  const name = parent.name();
  addAdminCommand(parent, 'list', list.description, [
    `${name} list`,
    `${name} list --search plant`,
    `${name} list --output json | jq -r .${list.nameField}`,
  ])
    .option('--search <text>', 'show only names that contain this text')
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { readonly search?: string }) => {
        const notes: string[] = [];
        await printItems(
          cli.io,
          options,
          admin.items<Item>(`${list.path}${queryString({ search: options.search })}`),
          list.headings,
          (item) => {
            notes.push(...(list.toNotes?.(item) ?? []));
            return list.toCells(item);
          },
        );
        for (const note of notes) cli.io.out(`${escapeControlCharacters(note)}\n`);
      }),
    );
}

/** Adds a subcommand that sends DELETE for one named resource. */
export function addDeleteCommand(
  cli: CommandLine,
  parent: Command,
  removal: {
    readonly verb: string;
    readonly description: string;
    readonly argument: string;
    readonly example: string;
    /** The key of the JSON output. */
    readonly resultKey: 'deleted' | 'disconnected';
    resourcePath(name: string): string;
    format(name: string): string;
  },
): void {
  addAdminCommand(parent, removal.verb, removal.description, [
    `${parent.name()} ${removal.verb} ${removal.example}`,
    `${parent.name()} ${removal.verb} ${removal.example} --output json`,
  ])
    .argument(removal.argument)
    .action(
      adminAction(cli, async (admin, options: AdminOptions, name: string) => {
        await admin.request('DELETE', removal.resourcePath(name));
        const response = { [removal.resultKey]: name };
        print(cli.io, options, response, () => `${removal.format(name)}\n`);
      }),
    );
}

/** Prints a table, or streams one JSON object per line. */
export async function printItems<Item>(
  io: CliIo,
  { output }: AdminOptions,
  items: AsyncIterable<Item> | Iterable<Item>,
  headings: readonly string[],
  toCells: (item: Item) => readonly Cell[],
  optional?: OptionalColumn<NoInfer<Item>>,
): Promise<void> {
  const rows: (readonly Cell[])[] = [];
  const extras: Cell[] = [];
  for await (const item of items) {
    if (output === 'table') {
      rows.push(toCells(item));
      extras.push(optional?.cellOf(item) ?? null);
    } else if (!(await io.write(`${JSON.stringify(item)}\n`))) return;
  }
  if (output !== 'table') return;
  if (extras.every((cell) => cell === null)) return io.out(table(headings, rows, io.columns));
  const extended = rows.map((row, index) => [...row, extras[index]!]);
  io.out(table([...headings, optional!.heading], extended, io.columns));
}

/** Prints a response as JSON or with `format`. */
export function print<Body>(
  io: CliIo,
  { output }: AdminOptions,
  response: Body,
  format: (response: Body, columns: number | undefined) => string,
): void {
  const text = output === 'json' ? `${JSON.stringify(response)}\n` : format(response, io.columns);
  io.out(text);
}

export function queryString(values: Readonly<Record<string, string | number | undefined>>): string {
  const pairs = Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`],
  );
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`;
}

export const formatTimestamp = (ms: number | null): string | null =>
  ms === null ? null : new Date(ms).toISOString();

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

export function formatByteCount(bytes: number): string {
  const power = bytes < 1024 ? 0 : Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(bytes) / 10));
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${BYTE_UNITS[power]}`;
}

/** A last column that appears only if an item has a value for it. */
interface OptionalColumn<Item> {
  readonly heading: string;
  cellOf(item: Item): Cell | undefined;
}

export const CUSTOMER_COLUMN: OptionalColumn<{ readonly customer?: string | undefined }> = {
  heading: 'CUSTOMER',
  cellOf: ({ customer }) => customer,
};
