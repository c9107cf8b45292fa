// `polylog produce`: lines of the standard input to records. What has come goes out together; each part is on disk before
// the next is sent, so that an end in between leaves whole lines and their order.

import { isUtf8 } from 'node:buffer';
import { InvalidArgumentError, Option } from 'commander';
import { jsonLine, memberTexts } from '../../admin/http/json-text.ts';
import { type AdminClient, AdminFailure, type AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { addVerb, asks, type CommandLine, part, print } from '../subcommands.ts';
import { EXIT, type Surroundings } from '../terminal/cli-io.ts';
import { InputError, inputLines } from '../terminal/input-lines.ts';
import { Progress } from '../terminal/progress.ts';

interface ProduceOptions extends AdminOptions {
  readonly key?: string;
  readonly header?: readonly Header[];
  readonly partition?: number;
  readonly json?: boolean;
  readonly repartition?: boolean;
}

interface Header {
  readonly name: string;
  readonly value: string;
}

interface Appended {
  readonly records: readonly {
    readonly partition: number;
    readonly offset?: number;
    readonly error?: { readonly message: string };
  }[];
}

/** Lines of one request, and their bytes: well below what the API takes in one body. */
const LINES_MAX = 5_000;
const BYTES_MAX = 512 * 1024;
/** The API's limit for a request body. */
const LINE_BYTES_MAX = 16 * 1024 * 1024;

const EXAMPLES = `
Examples:
  echo hello | polylog produce greetings
  polylog produce orders --key 17 --header source=import < lines.txt
  polylog consume orders | polylog produce orders-copy --json

Each line is a value; it ends with LF or with CR LF, neither of which is part of it. With --json each is a record as
polylog consume prints it: key, value, headers, partition. Use --json for a value that contains a line end.
Bytes are stored unchanged; only UTF-16 with a byte order mark is converted to UTF-8.
A copied record keeps its partition number, modulo the partition count of the target. If the counts differ and other
producers write the same keys, add --repartition so that each key stays in one partition.
What has come is sent at once: Ctrl-C leaves whole records in their order, and says how many.
`;

export function addProduceCommand(line: CommandLine): void {
  addVerb(line.program, 'produce', 'append lines of the standard input, a record each', EXAMPLES)
    .argument('<topic>')
    .option('-k, --key <key>', 'of every record')
    .option('-H, --header <name=value>', 'of every record; may be repeated', addHeader)
    .option('-p, --partition <number>', 'default: that of the key', parseInteger)
    .option('--json', 'lines are records in JSON')
    .addOption(
      new Option('--repartition', 'like --json, but partition the records by key').implies({ json: true }),
    )
    .action(
      asks(line, async (admin, options: ProduceOptions, topic: string) => {
        if (options.json === true && (options.key ?? options.header ?? options.partition) !== undefined)
          line.surroundings.err(
            'warning: --key, --header and --partition have no effect with --json. Set them in each record.\n',
          );
        const producer = new Producer(admin, options, topic);
        await producer.run(line.surroundings);
        print(line.surroundings, options, producer.summary, ({ records }) => `${recordsOf(records)}\n`);
      }),
    );
}

class Producer {
  readonly #admin: AdminClient;
  readonly #options: ProduceOptions;
  readonly #topic: string;
  #records = 0;
  #lines = 0;
  readonly #last = new Map<number, number>();

  constructor(admin: AdminClient, options: ProduceOptions, topic: string) {
    this.#admin = admin;
    this.#options = options;
    this.#topic = topic;
  }

  get summary() {
    const partitions = [...this.#last].map(([partition, lastOffset]) => ({ partition, lastOffset }));
    return { topic: this.#topic, records: this.#records, partitions };
  }

  async run(surroundings: Surroundings): Promise<void> {
    const { interrupted } = surroundings;
    const progress = new Progress(surroundings.isTyped === true ? {} : surroundings);
    try {
      for await (const lines of inputLines(surroundings, LINE_BYTES_MAX)) {
        for (const part of partsOf(lines)) {
          if (interrupted?.aborted === true) break;
          await this.#send(part);
          progress.at(() => recordsOf(this.#records));
        }
      }
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new AdminFailure(`after ${recordsOf(this.#records)}: ${error.message}`, EXIT.failed);
    } finally {
      progress.end();
    }
    if (interrupted?.aborted === true)
      throw new AdminFailure(`interrupted after ${recordsOf(this.#records)}`, EXIT.failed);
  }

  async #send(lines: readonly Buffer[]): Promise<void> {
    const numbers: number[] = [];
    const records: string[] = [];
    for (const line of lines) {
      this.#lines++;
      const record = this.#options.json === true ? this.#jsonRecordOf(line) : this.#recordOf(line);
      if (record.trim() === '') continue;
      numbers.push(this.#lines);
      records.push(record);
    }
    if (records.length === 0) return;
    const path = `/api/v1/topics/${part(this.#topic)}/records`;
    const body = records.map((record) => `${record}\n`).join('');
    const request = { body, contentType: 'application/x-ndjson' };
    const answer = await this.#admin.ask<Appended>('POST', path, request).catch((error) => {
      throw error instanceof AdminFailure ? this.#withLine(error, numbers) : error;
    });
    if (answer?.records?.length !== records.length)
      throw new AdminFailure(
        `after ${recordsOf(this.#records)}: the response does not confirm the records sent`,
        EXIT.failed,
      );
    for (const { partition, offset, error } of answer.records) {
      if (error !== undefined || offset === undefined) {
        const told = error?.message ?? 'a record was not appended';
        throw new AdminFailure(`after ${recordsOf(this.#records)}: ${told}`, EXIT.failed);
      }
      this.#records++;
      this.#last.set(partition, offset);
    }
  }

  /** The API names a record by its place in the request, where it names one. */
  #withLine({ message, exitCode, field }: AdminFailure, numbers: readonly number[]): AdminFailure {
    const told = message.replace(/^records\.(\d+)(\.[^:]+)?: /, (_all, at: string, member = '') => {
      const name = member === '' ? '' : `${member.slice(1)}: `;
      return `line ${numbers[Number(at)]}: ${name}`;
    });
    const done = this.#records === 0 ? '' : `after ${recordsOf(this.#records)}: `;
    // What is wrong with a line is no wrong usage: the command is as it should be.
    const isOfLine = field?.startsWith('records.') === true || field === 'body';
    return new AdminFailure(
      `${done}${told}`,
      isOfLine ? EXIT.failed : exitCode,
      field === undefined ? {} : { field },
    );
  }

  #recordOf(line: Buffer): string {
    const { key, header: headers, partition } = this.#options;
    const valueEncoding = isUtf8(line) ? undefined : 'base64';
    return JSON.stringify({ key, value: line.toString(valueEncoding), valueEncoding, headers, partition });
  }

  #jsonRecordOf(line: Buffer): string {
    if (!isUtf8(line)) {
      throw new InputError(
        `line ${this.#lines} is not UTF-8, which JSON requires. Convert the input, for example with iconv -f WINDOWS-1252 -t UTF-8.`,
      );
    }
    // Concatenated files can have a byte order mark on any line.
    const text = line.toString().replace(/^\ufeff/, '');
    return this.#options.repartition === true ? withoutPartition(text) : text;
  }
}

/** Edits the text, because parsing would round 64-bit numbers. An invalid record is left for the hub to report. */
function withoutPartition(record: string): string {
  if (!record.trimStart().startsWith('{') || jsonLine(record) === undefined) return record;
  const members = memberTexts(record);
  members.delete('partition');
  return `{${[...members].map(([name, text]) => `${JSON.stringify(name)}:${text}`).join(',')}}`;
}

/** As many lines as go together. */
function* partsOf(lines: readonly Buffer[]): Generator<readonly Buffer[]> {
  let start = 0;
  let bytes = 0;
  for (const [at, line] of lines.entries()) {
    bytes += line.length;
    if (at + 1 - start < LINES_MAX && bytes < BYTES_MAX) continue;
    yield lines.slice(start, at + 1);
    start = at + 1;
    bytes = 0;
  }
  if (start < lines.length) yield lines.slice(start);
}

function recordsOf(count: number): string {
  return `${count} ${count === 1 ? 'record' : 'records'}`;
}

function addHeader(text: string, before: readonly Header[] = []): readonly Header[] {
  const at = text.indexOf('=');
  if (at < 1) throw new InvalidArgumentError('It must be name=value.');
  return [...before, { name: text.slice(0, at), value: text.slice(at + 1) }];
}
