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
import { csvRows } from './csv-rows.ts';

/** Keeps any column that a production line has added. */
export interface DeviceRow extends Readonly<Record<string, string | number>> {
  readonly username: string;
  /** Empty for a device that has only a certificate. */
  readonly password: string;
}

const SECRET_MODE = 0o600;
const PENDING_SUFFIXES = { add: '.pending', passwd: '.passwd.pending' };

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

  readPending(command: PendingCommand): Promise<DeviceRow[]> {
    return this.#read(this.path + PENDING_SUFFIXES[command]);
  }

  writePending(command: PendingCommand, rows: readonly DeviceRow[]): Promise<void> {
    const file = this.path + PENDING_SUFFIXES[command];
    return rows.length === 0 ? rm(file, { force: true }) : this.#write(file, rows);
  }

  write(rows: readonly DeviceRow[]): Promise<void> {
    return this.#write(this.path, rows);
  }

  close(): Promise<void> {
    return rm(`${this.path}.lock`, { force: true });
  }

  async #read(file: string): Promise<DeviceRow[]> {
    const text = existsSync(file) ? await readImportFile(file, this.#io) : '';
    if (text.trim() === '') return [];
    const rows = parseDeviceRows(text, this.#isJson);
    if (rows !== undefined) return rows;
    throw new CommandError(
      `${file} exists, but does not list devices with a username and a password each. Name another file with --out.`,
    );
  }

  async #write(file: string, rows: readonly DeviceRow[]): Promise<void> {
    const text = this.#isJson ? `${JSON.stringify(rows, undefined, 2)}\n` : formatCsv(rows);
    await replaceFile(file, text, SECRET_MODE).catch(({ message }: Error) => {
      throw new CommandError(`Cannot write ${file}: ${message}`);
    });
  }
}

/** Returns undefined for any other kind of file. */
export function parseDeviceRows(text: string, isJson: boolean): DeviceRow[] | undefined {
  const rows = isJson ? parseJson(text) : parseCsv(text);
  return Array.isArray(rows) && rows.every(isDeviceRow) ? rows : undefined;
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

function parseCsv(text: string): unknown {
  const [headings = [], ...rows] = csvRows(text).map(({ cells }) => cells);
  if (!headings.includes('password') || rows.some((cells) => cells.slice(headings.length).some(Boolean)))
    return undefined;
  return rows.map((cells) =>
    Object.fromEntries(headings.map((heading, index) => [heading, cells[index] ?? ''])),
  );
}

/** Scripts read this file, so it has no byte order mark or carriage returns. */
function formatCsv(rows: readonly DeviceRow[]): string {
  const headings = [...new Set(rows.flatMap(Object.keys))];
  const table = [headings, ...rows.map((row) => headings.map((heading) => row[heading]))];
  return table.map(csvRow).join('').replaceAll('\r\n', '\n');
}
