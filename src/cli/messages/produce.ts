// `polylog produce`. Each batch of lines is acknowledged before the next is sent, so an interruption leaves complete
// records in input order.

import { isUtf8 } from 'node:buffer';
import { setTimeout as sleep } from 'node:timers/promises';
import { InvalidArgumentError, Option } from 'commander';
import { jsonLine, memberTexts } from '../../admin/http/json-text.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { Appended } from '../../admin/records/produce-route.ts';
import type { TopicValidation } from '../../admin/topics/validation-routes.ts';
import type { AdminClient, AdminOptions, Request } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { rejectPasswordStdin } from '../credentials/options.ts';
import { addAdminCommand, adminAction, type CommandLine, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { InputError, inputLines } from '../terminal/input-lines.ts';
import { Progress } from '../terminal/progress.ts';

interface ProduceOptions extends AdminOptions {
  readonly key?: string;
  readonly header?: readonly Header[];
  readonly partition?: number;
  readonly json?: boolean;
  readonly repartition?: boolean;
  readonly mqttProperties?: boolean;
}

interface Header {
  readonly name: string;
  readonly value: string;
}

/** Limits per request, well below the API's. */
const BATCH_LINES_MAX = 5_000;
const BATCH_BYTES_MAX = 512 * 1024;
const QUOTA_RETRY_MS = 1000;
/** The API's limit for a request body. */
const LINE_BYTES_MAX = 16 * 1024 * 1024;

const EXAMPLES = `
Examples:
  echo hello | polylog produce greetings
  polylog produce orders --key 17 --header source=import < lines.txt
  polylog consume orders | polylog produce orders-copy --json

Each line, without its LF or CR LF, is a record value. With --json each line is a record as
polylog consume prints it: key, value, headers, partition. Use --json for a value that contains a line end.
Blank lines are skipped on a topic with schema validation.
Bytes are stored unchanged, except that a byte order mark is removed and marked UTF-16 is converted to UTF-8.
A copied record keeps its partition number, modulo the partition count of the target. If the counts differ and other
producers write the same keys, add --repartition so that each key stays in one partition.
Lines are sent as they arrive. After Ctrl-C the command reports how many records were stored.
`;

export function addProduceCommand(cli: CommandLine): void {
  addAdminCommand(cli.program, 'produce', 'append each line of standard input as a record', EXAMPLES)
    .argument('<topic>')
    .option('-k, --key <key>', 'key for every record')
    .option('-H, --header <name=value>', 'header for every record (repeatable)', addHeader)
    .option('-p, --partition <number>', 'target partition (default: chosen by key)', parseInteger)
    .option('--json', 'parse each line as a JSON record')
    .addOption(
      new Option('--repartition', 'like --json, but partition the records by key').implies({ json: true }),
    )
    .addOption(new Option('--mqtt-properties', 'same as --json').implies({ json: true }))
    .addOption(
      new Option('--no-mqtt-properties', 'like --json, but drop MQTT properties such as the expiry').implies({
        json: true,
      }),
    )
    .hook('preAction', rejectPasswordStdin)
    .action(
      adminAction(cli, async (admin, options: ProduceOptions, topic: string) => {
        if (options.json === true && (options.key ?? options.header ?? options.partition) !== undefined)
          cli.io.err(
            'warning: --key, --header and --partition have no effect with --json. Set them in each record.\n',
          );
        const producer = new Producer(admin, options, topic);
        await producer.run(cli.io);
        print(cli.io, options, producer.summary, ({ records }) => `${formatCount(records)}\n`);
      }),
    );
}

class Producer {
  readonly #admin: AdminClient;
  readonly #options: ProduceOptions;
  readonly #topic: string;
  #recordCount = 0;
  #lineNumber = 0;
  #skippedLines = 0;
  /** Requested at the first blank line. */
  #isValidated: Promise<boolean> | undefined;
  readonly #lastOffsets = new Map<number, number>();

  constructor(admin: AdminClient, options: ProduceOptions, topic: string) {
    this.#admin = admin;
    this.#options = options;
    this.#topic = topic;
  }

  get summary() {
    const partitions = [...this.#lastOffsets].map(([partition, lastOffset]) => ({ partition, lastOffset }));
    return { topic: this.#topic, records: this.#recordCount, partitions };
  }

  async run(io: CliIo): Promise<void> {
    const { interrupted } = io;
    const progress = new Progress(io.stdinIsTty === true ? {} : io);
    try {
      for await (const lines of inputLines(io, LINE_BYTES_MAX)) {
        for (const batch of splitIntoBatches(lines)) {
          if (interrupted?.aborted === true) break;
          await this.#send(batch);
          progress.update(() => formatCount(this.#recordCount));
        }
      }
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new CommandError(`after ${formatCount(this.#recordCount)}: ${error.message}`);
    } finally {
      progress.end();
      if (this.#skippedLines > 0)
        io.err(`note: blank lines are not records on a validated topic; skipped ${this.#skippedLines}.\n`);
    }
    if (interrupted?.aborted === true)
      throw new CommandError(`interrupted after ${formatCount(this.#recordCount)}`);
  }

  async #send(lines: readonly Buffer[]): Promise<void> {
    const lineNumbers: number[] = [];
    const records: string[] = [];
    for (const line of lines) {
      this.#lineNumber++;
      if (this.#options.json !== true && line.every(isBlank) && (await this.#skipsBlankLines())) {
        this.#skippedLines++;
        continue;
      }
      const record =
        this.#options.json === true ? this.#recordFromJsonLine(line) : this.#recordFromValueLine(line);
      if (record.trim() === '') continue;
      lineNumbers.push(this.#lineNumber);
      records.push(record);
    }
    if (records.length === 0) return;
    const path = `/api/v1/topics/${encodeURIComponent(this.#topic)}/records`;
    const body = records.map((record) => `${record}\n`).join('');
    const request = { body, contentType: 'application/x-ndjson' };
    const response = await this.#post(path, request).catch((error) => {
      throw error instanceof CommandError ? this.#withLineNumber(error, lineNumbers) : error;
    });
    if (response?.records?.length !== records.length)
      throw new CommandError(
        `after ${formatCount(this.#recordCount)}: the hub did not confirm the next ${records.length}; check the topic before retrying`,
      );
    for (const { partition, offset, error } of response.records) {
      if (error !== undefined || offset === undefined) {
        const reason = error?.message ?? 'a record was not appended';
        throw new CommandError(`after ${formatCount(this.#recordCount)}: ${reason}`);
      }
      this.#recordCount++;
      this.#lastOffsets.set(partition, offset);
    }
  }

  /** A blank line is an empty value, which a schema would refuse together with the lines around it. */
  #skipsBlankLines(): Promise<boolean> {
    this.#isValidated ??= this.#admin
      .request<Page<TopicValidation>>('GET', `/api/v1/validation?topic=${encodeURIComponent(this.#topic)}`)
      .then(
        ({ items = [] }) => items.length > 0,
        // The append reports the failure.
        () => false,
      );
    return this.#isValidated;
  }

  /** Retries while a quota is exceeded, which is safe because such a request appends nothing. */
  async #post(path: string, request: Request): Promise<Appended> {
    for (;;) {
      try {
        return await this.#admin.request<Appended>('POST', path, request);
      } catch (error) {
        if (!(error instanceof CommandError) || error.code !== 'quota_exceeded') throw error;
        await sleep(QUOTA_RETRY_MS);
      }
    }
  }

  /** Replaces the record index in an API error with the input line number. */
  #withLineNumber({ message, exitCode, field }: CommandError, lineNumbers: readonly number[]): CommandError {
    const reason = message.replace(/^records\.(\d+)(\.[^:]+)?: /, (_match, index: string, member = '') => {
      const name = member === '' ? '' : `${member.slice(1)}: `;
      return `line ${lineNumbers[Number(index)]}: ${name}`;
    });
    const prefix = this.#recordCount === 0 ? '' : `after ${formatCount(this.#recordCount)}: `;
    // Invalid input is a failure, not a usage error.
    const isInputError = field?.startsWith('records.') === true || field === 'body';
    return new CommandError(
      `${prefix}${reason}`,
      isInputError ? EXIT.failed : exitCode,
      field === undefined ? {} : { field },
    );
  }

  #recordFromValueLine(line: Buffer): string {
    const { key, header: headers, partition } = this.#options;
    const valueEncoding = isUtf8(line) ? undefined : 'base64';
    return JSON.stringify({ key, value: line.toString(valueEncoding), valueEncoding, headers, partition });
  }

  #recordFromJsonLine(line: Buffer): string {
    if (!isUtf8(line)) {
      throw new InputError(
        `line ${this.#lineNumber} is not UTF-8, which JSON requires. Convert the input, for example with iconv -f WINDOWS-1252 -t UTF-8.`,
      );
    }
    return editRecord(line.toString(), this.#options);
  }
}

/**
 * Applies the options to a JSON record by editing its text, because parsing would round 64-bit numbers. An invalid
 * record is left for the hub to report.
 */
function editRecord(record: string, { repartition, mqttProperties }: ProduceOptions): string {
  if (!repartition && mqttProperties !== false) return record;
  if (!record.trimStart().startsWith('{') || jsonLine(record) === undefined) return record;
  const members = memberTexts(record);
  if (repartition) members.delete('partition');
  if (mqttProperties === false) members.delete('mqtt');
  return `{${[...members].map(([name, text]) => `${JSON.stringify(name)}:${text}`).join(',')}}`;
}

function* splitIntoBatches(lines: readonly Buffer[]): Generator<readonly Buffer[]> {
  let start = 0;
  let bytes = 0;
  for (const [index, line] of lines.entries()) {
    bytes += line.length;
    if (index + 1 - start < BATCH_LINES_MAX && bytes < BATCH_BYTES_MAX) continue;
    yield lines.slice(start, index + 1);
    start = index + 1;
    bytes = 0;
  }
  if (start < lines.length) yield lines.slice(start);
}

function isBlank(byte: number): boolean {
  return byte === 0x20 || byte === 0x09;
}

function formatCount(count: number): string {
  return `${count} ${count === 1 ? 'record' : 'records'}`;
}

function addHeader(text: string, previous: readonly Header[] = []): readonly Header[] {
  const index = text.indexOf('=');
  if (index < 1) throw new InvalidArgumentError('It must be name=value.');
  return [...previous, { name: text.slice(0, index), value: text.slice(index + 1) }];
}
