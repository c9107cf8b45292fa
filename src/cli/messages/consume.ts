// `polylog consume`. Without --follow it stops at the end offsets that the log had when the read began.
import { Argument, type Command, InvalidArgumentError, Option } from 'commander';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { parseInteger, parsePositiveInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine, queryString } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { parseRange, type Range } from './range.ts';
import { recordPrinter } from './record-printer.ts';

interface ConsumeOptions extends AdminOptions {
  readonly partition?: number;
  readonly offset?: Range;
  readonly fromBeginning?: boolean;
  readonly group?: string;
  readonly follow?: boolean;
  readonly limit?: number;
  readonly key: Format;
  readonly value: Format;
  readonly format?: string;
  readonly match?: string;
  readonly contains?: string;
  readonly uncommitted?: boolean;
}

const FORMATS = ['text', 'json', 'base64', 'hex'] as const;
type Format = (typeof FORMATS)[number];

/** The encoding requested from the API, which defaults to text for valid UTF-8 and base64 otherwise. */
const ENCODINGS: Readonly<Record<Format, string | undefined>> = {
  text: undefined,
  json: 'json',
  base64: 'base64',
  hex: 'base64',
};

interface Trailer {
  readonly records: number;
  readonly next: string | null;
  readonly error?: { readonly message: string };
}

const EXAMPLES = `
Examples:
  polylog consume orders                        all existing records
  polylog consume orders -10                    the last ten of each partition
  polylog consume orders:3 100:200              offsets 100 to 199 of partition 3
  polylog consume orders @-1h:end               the last hour
  polylog consume orders @2026-01-01:+50        fifty records from that date
  polylog consume orders end --follow           new records, until Ctrl-C
  polylog consume orders --value json | jq .value.price
  polylog consume orders --group billing        resume from the group's offsets and commit the printed records
  polylog consume orders --format '%p %o %k %v'

Prints one JSON object per line. In --format: %t topic, %p partition, %o offset, %T timestamp, %k key, %v value, %h headers, %%.
`;

export function addConsumeCommand(cli: CommandLine): void {
  const command = addAdminCommand(
    cli.program,
    'consume',
    'print the records of a topic, one per line',
    EXAMPLES,
  );
  // --output is accepted for consistency but has no effect.
  const output = command.options.find(({ long }) => long === '--output')?.hideHelp();
  // Here -o is the offset, as in kcat.
  delete output?.short;
  acceptNegativeRange(command);
  command
    .argument('<topic[:partition]>')
    .addArgument(
      new Argument('[range]', 'from:to; start, end, 100, -10, @-1h, @2026-01-01, :+50')
        .argParser(parseRangeArgument)
        .default({ from: 'start' }, 'start'),
    )
    .option('-p, --partition <number>', 'alternative to topic:partition', parseInteger)
    .option(
      '-o, --offset <range>',
      'alternative to the range argument; also takes "beginning"',
      parseOffsetOption,
    )
    .addOption(
      new Option('--from-beginning', 'start at the earliest record (the default)').conflicts('offset'),
    )
    .option('-g, --group <group>', "resume from the group's offsets and commit; the group must be empty")
    .option('--follow', 'wait for new records')
    .option('-c, --limit <records>', 'maximum number of records', parsePositiveInteger)
    .option('--match <key>', 'only records with exactly this key')
    .option('--contains <text>', 'only records with this text in key or value')
    .option('--uncommitted', 'include records of open and aborted transactions')
    .addOption(new Option('--key <encoding>', 'key encoding').choices(FORMATS).default('text'))
    .addOption(new Option('--value <encoding>', 'value encoding').choices(FORMATS).default('text'))
    .option('--format <text>', 'line template to use instead of JSON')
    .action(
      adminAction(cli, async (admin, options: ConsumeOptions, target: string, from: Range) => {
        if (command.args.length > 1 && (options.offset ?? options.fromBeginning) !== undefined)
          throw new CommandError('Give only one of a range, --offset and --from-beginning.', EXIT.usage);
        if (options.partition !== undefined && target.includes(':'))
          throw new CommandError(`"${target}" already names a partition. Leave out --partition.`, EXIT.usage);
        const consumer = new Consumer(admin, options, target, cli.io);
        await consumer.run(options.offset ?? from).catch(rethrowRangeError);
      }),
    );
}

/** Commander accepts `-10` as an argument, but treats ranges such as `-1h` and `-10:end` as unknown options. */
function acceptNegativeRange(command: Command): void {
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (argv) => {
    const { operands, unknown } = parseOptions(argv);
    const [first = '', ...otherArguments] = unknown;
    return /^-\d/.test(first)
      ? { operands: [...operands, first], unknown: otherArguments }
      : { operands, unknown };
  };
}

/** Reports errors in the API's `from` and `to` parameters as errors in the range argument. */
function rethrowRangeError(error: unknown): never {
  if (!(error instanceof CommandError) || (error.field !== 'from' && error.field !== 'to')) throw error;
  throw new CommandError(error.message.replace(/^(?:from|to): /, 'range: '), error.exitCode);
}

function parseRangeArgument(text: string): Range {
  const parsed = parseRange(text);
  if (parsed === undefined)
    throw new InvalidArgumentError('It must be from:to, such as 100:200, -10, @-1h:end or start:+50.');
  return parsed;
}

function parseOffsetOption(text: string): Range {
  if (text === 'json')
    throw new InvalidArgumentError('For consume, -o is the offset. The output is already JSON.');
  return parseRangeArgument(text === 'beginning' ? 'start' : text);
}

class Consumer {
  readonly #admin: AdminClient;
  readonly #options: ConsumeOptions;
  readonly #io: CliIo;
  readonly #topic: string;
  readonly #partition: string | undefined;
  readonly #formatLine: (line: string) => string | Buffer;
  readonly #progress: Progress;
  #remainingRecords: number;
  #printedRecords = 0;
  #isOutputOpen = true;

  constructor(admin: AdminClient, options: ConsumeOptions, target: string, io: CliIo) {
    const colon = target.lastIndexOf(':');
    this.#admin = admin;
    this.#options = options;
    this.#io = io;
    this.#topic = colon < 0 ? target : target.slice(0, colon);
    this.#partition = colon < 0 ? options.partition?.toString() : target.slice(colon + 1);
    this.#formatLine = recordPrinter(options);
    // Show progress only when the output is redirected.
    this.#progress = new Progress(io.columns === undefined ? io : {});
    this.#remainingRecords = options.limit ?? Number.POSITIVE_INFINITY;
  }

  async run(range: Range): Promise<void> {
    this.#remainingRecords = Math.min(this.#remainingRecords, range.limit ?? Number.POSITIVE_INFINITY);
    try {
      if (this.#options.group !== undefined) await this.#consumeAsGroup(this.#options.group, range);
      else if (this.#options.follow === true) await this.#follow(range.from);
      else await this.#read(this.#partition, range);
    } finally {
      this.#progress.end();
    }
    // Ctrl-C is the normal way to end --follow, but it leaves a range incomplete.
    if (this.#isInterrupted && this.#options.follow !== true)
      throw new CommandError(`interrupted after ${this.#printedRecords} records`);
  }

  get #isInterrupted(): boolean {
    return this.#io.interrupted?.aborted === true;
  }

  /** Reads and commits one partition at a time. */
  async #consumeAsGroup(group: string, { from, to }: Range): Promise<void> {
    if (this.#options.follow === true)
      throw new CommandError('--group cannot be combined with --follow.', EXIT.usage);
    const committed = await this.#fetchCommittedOffsets(group);
    for (const partition of await this.#partitions()) {
      if (this.#remainingRecords <= 0 || this.#isInterrupted) return;
      const offset = committed.get(partition);
      const startPosition = offset === undefined ? from : String(offset);
      const next = await this.#read(String(partition), {
        from: startPosition,
        ...(to === undefined ? {} : { to }),
      });
      // After a failed write to stdout, some buffered records may not have been printed. A commit would skip them.
      if (!this.#isOutputOpen || (await this.#io.flush?.()) === false) {
        throw new CommandError(
          `The output closed early, so partition ${partition} was not committed. Use --limit to read part of a topic.`,
        );
      }
      if (next === undefined || next === offset) continue;
      await this.#commit(group, partition, next);
    }
  }

  async #partitions(): Promise<readonly number[]> {
    if (this.#partition !== undefined) return [Number(this.#partition)];
    const { partitions } = await this.#admin.request<{ partitions: number }>('GET', this.#topicPath);
    return Array.from({ length: partitions }, (_, partition) => partition);
  }

  async #fetchCommittedOffsets(group: string): Promise<ReadonlyMap<number, number>> {
    interface CommittedOffset {
      readonly topic: string;
      readonly partition: number;
      readonly committed: number | null;
    }
    const path = `/api/v1/groups/${encodeURIComponent(group)}/offsets`;
    const { partitions } = await this.#admin
      .request<{ readonly partitions: readonly CommittedOffset[] }>('GET', path)
      .catch((error: unknown) => {
        // The first commit creates the group.
        if (error instanceof CommandError && error.code === 'not_found') return { partitions: [] };
        throw error;
      });
    const offsets = partitions.filter(({ topic }) => topic === this.#topic);
    return new Map(
      offsets.flatMap(({ partition, committed }) => (committed === null ? [] : [[partition, committed]])),
    );
  }

  async #commit(group: string, partition: number, offset: number): Promise<void> {
    const body = { to: `offset:${offset}`, partitions: [{ topic: this.#topic, partition }] };
    await this.#admin.request('POST', `/api/v1/groups/${encodeURIComponent(group)}/offsets:reset`, { body });
  }

  /** Returns the offset after the last printed record. */
  async #read(partition: string | undefined, { from, to }: Range): Promise<number | undefined> {
    let nextOffset: number | undefined;
    let cursor: string | undefined;
    do {
      const limit = Number.isFinite(this.#remainingRecords) ? this.#remainingRecords : undefined;
      const position = cursor === undefined ? { from, to, partition } : { cursor };
      let end: Trailer | undefined;
      for await (const text of this.#lines(
        `records${queryString({ ...position, limit, ...this.#filterParameters })}`,
      )) {
        end = parseTrailer(text);
        if (end !== undefined) continue;
        this.#isOutputOpen = await this.#io.write(this.#formatLine(text));
        if (!this.#isOutputOpen) return nextOffset;
        this.#remainingRecords--;
        this.#printedRecords++;
        nextOffset = parseRecordOffset(text) + 1;
        if (this.#isInterrupted) return nextOffset;
        this.#progress.update(() => `${this.#printedRecords} records`);
      }
      if (end === undefined) {
        if (this.#isInterrupted) return nextOffset;
        throw new CommandError('the response was truncated');
      }
      if (end.error !== undefined) throw new CommandError(end.error.message);
      cursor = end.next ?? undefined;
    } while (cursor !== undefined && this.#remainingRecords > 0);
    return nextOffset;
  }

  async #follow(from: string): Promise<void> {
    const parameters = { from, partition: this.#partition, overflow: 'wait', ...this.#filterParameters };
    let event = '';
    for await (const text of this.#lines(`tail${queryString(parameters)}`)) {
      if (text.startsWith('event: ')) event = text.slice('event: '.length);
      else if (text.startsWith('data: ')) {
        const data = text.slice('data: '.length);
        if (event === 'record') {
          if (!(await this.#io.write(this.#formatLine(data))) || --this.#remainingRecords <= 0) return;
        } else if (event === 'end') throw new CommandError(`${event}: ${data}`);
        else if (event !== 'start' && event !== 'position') this.#io.err(`${event}: ${data}\n`);
      }
    }
    if (!this.#isInterrupted) throw new CommandError('the connection was lost', EXIT.unreachable);
  }

  #lines(path: string): AsyncGenerator<string> {
    // Passing a signal disables the request timeout.
    const signal = this.#io.interrupted ?? new AbortController().signal;
    return this.#admin.lines(`${this.#topicPath}/${path}`, { signal });
  }

  get #topicPath(): string {
    return `/api/v1/topics/${encodeURIComponent(this.#topic)}`;
  }

  get #filterParameters(): Readonly<Record<string, string | undefined>> {
    const { match, contains, uncommitted, key, value } = this.#options;
    const keyEncoding = ENCODINGS[key];
    return {
      // The API applies keyEncoding to the key filter too.
      key: match !== undefined && keyEncoding === 'base64' ? Buffer.from(match).toString('base64') : match,
      contains,
      isolation: uncommitted === true ? 'read_uncommitted' : undefined,
      keyEncoding,
      valueEncoding: ENCODINGS[value],
    };
  }
}

/** Parses the last line of a response, which holds the continuation cursor. */
function parseTrailer(text: string): Trailer | undefined {
  return text.startsWith('{"end":') ? (JSON.parse(text) as { readonly end: Trailer }).end : undefined;
}

/** The offset field precedes the key and value, so the first match cannot be user data. */
function parseRecordOffset(text: string): number {
  return Number(/"offset":(\d+)/.exec(text)?.[1]);
}
