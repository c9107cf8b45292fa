// The output of `polylog devices add`. It has the only copy of the passwords, so new ones are flushed to a pending
// file before the hub gets them, and enter FILE afterwards. The next run completes an interrupted one.
import { existsSync } from 'node:fs';
import { readFile, realpath, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { csvRow } from '../../admin/csv.ts';
import { readImportFile } from '../admin/import-file.ts';
import { CommandError } from '../command-error.ts';
import { replaceFile } from '../replace-file.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { csvRows, HEADER_ROWS_MAX, simplified } from './csv-rows.ts';

/** Keeps any column that a production line has added. */
export interface DeviceRow extends Readonly<Record<string, string | number>> {
  readonly username: string;
  /** Empty for a device that has only a certificate. */
  readonly password: string;
}

export const HISTORY_SUFFIX = '.history';
export const SECRET_MODE = 0o600;
const PENDING_SUFFIXES = { add: '.pending', passwd: '.passwd.pending' };
/** The columns that programs read by name. A spreadsheet's user may have respelled their headings. */
const OWN_COLUMNS = ['client_id', 'username', 'password', 'host', 'port', 'ca_file'];
const TOPIC_COLUMN = /^(readings|status|commands|broadcast)(topic|filter)$/;

type PendingCommand = keyof typeof PENDING_SUFFIXES;

export function byName(rows: readonly DeviceRow[]): Map<string, DeviceRow> {
  return new Map(rows.map((row) => [row.username, row]));
}

export class DeviceFile {
  readonly path: string;
  readonly #isJson: boolean;
  readonly #io: CliIo;

  private constructor(file: string, isJson: boolean, io: CliIo) {
    this.path = file;
    this.#isJson = isJson;
    this.#io = io;
  }

  /** Whether the file or its history exists. */
  static exists(name: string, io: CliIo): boolean {
    return ['', HISTORY_SUFFIX].some((suffix) =>
      existsSync(path.resolve(io.workingDirectory, name + suffix)),
    );
  }

  /** Locks the file until {@link close}, because two runs would overwrite each other's rows. */
  static async open(name: string, io: CliIo): Promise<DeviceFile> {
    if (!/\.(?:csv|json)$/i.test(name))
      throw new CommandError(`Invalid --out "${name}". It must end in .csv or .json.`, EXIT.usage);
    const given = path.resolve(io.workingDirectory, name);
    const file = await realpath(given).catch(() => given);
    const lock = `${file}.lock`;
    if (hasExited(Number(await readFile(lock, 'utf8').catch(() => '')))) await rm(lock, { force: true });
    await writeFile(lock, `${process.pid}\n`, { flag: 'wx' }).catch(
      ({ code, message }: NodeJS.ErrnoException) => {
        throw new CommandError(
          code === 'EEXIST'
            ? `Another command is writing ${file}. Wait for it, or remove ${lock} if none is running.`
            : `Cannot write ${file}: ${message}`,
        );
      },
    );
    return new DeviceFile(file, /\.json$/i.test(name), io);
  }

  read(): Promise<DeviceRow[]> {
    return this.#read(this.path);
  }

  pendingPath(command: PendingCommand): string {
    return this.path + PENDING_SUFFIXES[command];
  }

  readPending(command: PendingCommand): Promise<DeviceRow[]> {
    return this.#read(this.pendingPath(command));
  }

  warnOfUnfinishedChange(): void {
    if (existsSync(this.pendingPath('passwd')))
      this.#io.err(
        `warning: ${this.pendingPath('passwd')} has the passwords of an interrupted polylog devices passwd. Repeat that command to complete it.\n`,
      );
  }

  writePending(command: PendingCommand, rows: readonly DeviceRow[]): Promise<void> {
    const file = this.pendingPath(command);
    return rows.length === 0 ? rm(file, { force: true }) : this.#write(file, rows);
  }

  /** A later device with one of these names must not get a password that its predecessor may hold. */
  async discardPending(names: ReadonlySet<string>): Promise<void> {
    for (const command of ['add', 'passwd'] as const) {
      const rows = await this.readPending(command);
      const kept = rows.filter(({ username }) => !names.has(username));
      if (kept.length < rows.length) await this.writePending(command, kept);
    }
  }

  /** Whether the file stores this password unchanged. CSV escapes the start of a formula, and loses outer spaces. */
  canHold(password: string): boolean {
    return (
      this.#isJson ||
      csvRows(this.path, formatCsv([{ username: 'device', password }]))[1]?.cells[1] === password
    );
  }

  write(rows: readonly DeviceRow[]): Promise<void> {
    return this.#write(this.path, rows);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return rm(`${this.path}.lock`, { force: true });
  }

  async #read(file: string): Promise<DeviceRow[]> {
    const text = existsSync(file) ? await readImportFile(file, this.#io) : '';
    if (text.trim() === '') return [];
    const rows = parseDeviceRows(file, text, this.#isJson);
    if (rows !== undefined) return rows;
    throw new CommandError(
      `${file} exists, but does not list devices with a username and a password each, under one distinct heading for each column. Correct it, or name another file with --out.`,
    );
  }

  async #write(file: string, rows: readonly DeviceRow[]): Promise<void> {
    const text = this.#isJson ? `${JSON.stringify(rows, undefined, 2)}\n` : formatCsv(rows);
    await replaceFile(file, text, SECRET_MODE).catch(({ message }: Error) => {
      throw new CommandError(`Cannot write ${file}: ${message}`);
    });
  }
}

/** For a change that the hub has already made, so a failure is only a warning. */
export async function updateFile(
  fileName: string,
  consequence: string,
  io: CliIo,
  update: (file: DeviceFile) => Promise<void>,
): Promise<void> {
  try {
    await using file = await DeviceFile.open(fileName, io);
    await update(file);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    io.err(`warning: ${consequence}: ${error.message}\nCorrect that, and run the same command again.\n`);
  }
}

/** Returns undefined for any other kind of file. */
export function parseDeviceRows(file: string, text: string, isJson: boolean): DeviceRow[] | undefined {
  const rows = isJson ? parseJson(text) : parseCsv(file, text);
  return Array.isArray(rows) && rows.every(isDeviceRow) ? rows : undefined;
}

/** Whether the text is a CSV file of `polylog devices add`, which has each name twice. */
export function hasDeviceHeadings(file: string, text: string): boolean {
  const top = csvRows(file, text).slice(0, HEADER_ROWS_MAX);
  return top.some(({ cells }) => hasColumns(cells, ['client_id', 'username', 'password']));
}

function hasColumns(cells: readonly string[], columns: readonly string[]): boolean {
  return columns.every((column) => cells.some((cell) => columnOf(cell) === column));
}

function columnOf(heading: string): string {
  const plain = simplified(heading);
  if (TOPIC_COLUMN.test(plain)) return plain.replace(TOPIC_COLUMN, '$1_$2');
  return OWN_COLUMNS.find((column) => simplified(column) === plain) ?? heading;
}

function hasExited(pid: number): boolean {
  try {
    return pid > 0 && !process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

function isDeviceRow(row: Partial<DeviceRow> | null): row is DeviceRow {
  return typeof row?.username === 'string' && row.username !== '' && typeof row.password === 'string';
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function parseCsv(file: string, text: string): unknown {
  const table = csvRows(file, text).map(({ cells }) => cells);
  const start = table
    .slice(0, HEADER_ROWS_MAX)
    .findIndex((cells) => hasColumns(cells, ['username', 'password']));
  if (start < 0) return undefined;
  const rows = table.slice(start + 1).filter((cells) => !hasColumns(cells, ['username', 'password']));
  const headings = table[start]!.map(columnOf);
  const columns = headings.flatMap((heading, index) =>
    heading !== '' || rows.some((cells) => cells[index]) ? { heading, index } : [],
  );
  // Writing the file again would lose the cells of a repeated heading, and those beyond the last one.
  const isRepeated = new Set(columns.map(({ heading }) => heading)).size < columns.length;
  if (isRepeated || rows.some((cells) => cells.slice(headings.length).some(Boolean))) return undefined;
  return rows.map((cells) =>
    Object.fromEntries(columns.map(({ heading, index }) => [heading, cells[index] ?? ''])),
  );
}

/** Scripts read this file, so it has no byte order mark or carriage returns. */
function formatCsv(rows: readonly DeviceRow[]): string {
  const headings = [...new Set(rows.flatMap(Object.keys))];
  const table = [headings, ...rows.map((row) => headings.map((heading) => row[heading]))];
  return table.map(csvRow).join('').replaceAll('\r\n', '\n');
}
