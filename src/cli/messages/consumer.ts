// Reads and prints records for `polylog consume` and `polylog tail`. Without --follow it stops at the end offsets that a
// topic had when its read began.
import type { GroupOffsets } from '../../admin/groups/offset-routes.ts';
import { RECORD_CSV_HEADER } from '../../admin/record-csv.ts';
import type { RecordsEnd } from '../../admin/records/ndjson.ts';
import type { TopicOffsets } from '../../admin/topics/offset-routes.ts';
import type { TopicDetail } from '../../admin/topics/views.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { queryString } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { csvOutput } from '../terminal/csv-output.ts';
import { Progress } from '../terminal/progress.ts';
import type { Range } from './range.ts';
import { CSV_FORMAT, decodedForm, recordPrinter } from './record-printer.ts';

export interface ConsumeOptions extends AdminOptions {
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
  readonly where?: string;
  readonly decode?: boolean;
  readonly uncommitted?: boolean;
}

export const FORMATS = ['text', 'json', 'base64', 'hex'] as const;
type Format = (typeof FORMATS)[number];

/** The encoding requested from the API, which defaults to text for valid UTF-8 and base64 otherwise. */
const ENCODINGS: Readonly<Record<Format, string | undefined>> = {
  text: undefined,
  json: 'json',
  base64: 'base64',
  hex: 'base64',
};

interface PartitionOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

/** A finished partition has at least one record, so this also keeps a commit within the API's limit on partitions. */
const RECORDS_PER_COMMIT = 10_000;

export interface Selection {
  readonly topics: readonly string[];
  readonly partition: string | undefined;
  readonly mqttFilter?: string;
}

export class Consumer {
  readonly #admin: AdminClient;
  readonly #options: ConsumeOptions;
  readonly #io: CliIo;
  readonly #selection: Selection;
  readonly #formatLines: (lines: readonly string[]) => string | Buffer;
  readonly #progress: Progress;
  #remainingRecords: number;
  #printedRecords = 0;
  #isOutputOpen = true;
  /** Printed with the first record, or after an empty result, so that a refused request prints nothing. */
  #pendingHeader: string;

  constructor(admin: AdminClient, options: ConsumeOptions, selection: Selection, io: CliIo) {
    this.#admin = admin;
    this.#options = options;
    this.#io = io;
    this.#selection = selection;
    this.#formatLines = recordPrinter(options, (text) => io.err(text));
    this.#pendingHeader = options.format === CSV_FORMAT ? RECORD_CSV_HEADER : '';
    // Show progress only when the output is redirected.
    this.#progress = new Progress(io.columns === undefined ? io : {});
    this.#remainingRecords = options.limit ?? Number.POSITIVE_INFINITY;
  }

  async run(range: Range): Promise<void> {
    this.#remainingRecords = Math.min(this.#remainingRecords, range.limit ?? Number.POSITIVE_INFINITY);
    const { group, follow } = this.#options;
    if (group !== undefined && follow === true)
      throw new CommandError('--group cannot be combined with --follow.', EXIT.usage);
    try {
      await (follow === true ? this.#followTopics(range.from) : this.#readTopics(range));
      if (this.#pendingHeader !== '') await this.#print('');
    } finally {
      this.#progress.end();
    }
    // Ctrl-C is the normal way to end --follow, but it leaves a range incomplete.
    if (this.#isInterrupted && this.#options.follow !== true)
      throw new CommandError(`interrupted after ${this.#printedRecords} records`);
  }

  #print(output: string | Buffer): Promise<boolean> {
    if (this.#options.format !== CSV_FORMAT) return this.#io.write(output);
    const csv = this.#pendingHeader + output;
    this.#pendingHeader = '';
    return this.#io.write(csvOutput(csv, this.#io));
  }

  get #isInterrupted(): boolean {
    return this.#io.interrupted?.aborted === true;
  }

  async #readTopics(range: Range): Promise<void> {
    const { group } = this.#options;
    for (const topic of this.#selection.topics) {
      if (this.#remainingRecords <= 0 || this.#isInterrupted || !this.#isOutputOpen) return;
      if (group === undefined) await this.#read(topic, this.#selection.partition, range);
      else await this.#consumeAsGroup(topic, group, range);
    }
  }

  /** Reads one partition at a time. Small partitions share a commit, because each commit waits for a flush. */
  async #consumeAsGroup(topic: string, group: string, { from, to }: Range): Promise<void> {
    const committed = await this.#fetchCommittedOffsets(topic, group);
    const finished: PartitionOffset[] = [];
    let committedRecords = this.#printedRecords;
    const commit = async (): Promise<void> => {
      committedRecords = this.#printedRecords;
      if (finished.length === 0) return;
      const body = { to: 'shift:0', partitions: finished.splice(0) };
      await this.#admin.request('POST', `/api/v1/groups/${encodeURIComponent(group)}/offsets:reset`, {
        body,
      });
    };
    try {
      for (const partition of await this.#partitions(topic)) {
        if (this.#remainingRecords <= 0 || this.#isInterrupted) return;
        const offset = committed.get(partition);
        const startPosition =
          offset === undefined ? await this.#withoutTime(topic, partition, from) : String(offset);
        const next = await this.#read(topic, String(partition), {
          from: startPosition,
          ...(to === undefined ? {} : { to: await this.#withoutTime(topic, partition, to) }),
        });
        // After a failed write to stdout, some buffered records may not have been printed. A commit would skip them.
        if (!this.#isOutputOpen || (await this.#io.flush?.()) === false) {
          throw new CommandError(
            `The output closed early, so partition ${partition} was not committed. Use --limit to read part of a topic.`,
          );
        }
        if (next !== undefined && next !== offset) finished.push({ topic, partition, offset: next });
        if (this.#printedRecords - committedRecords >= RECORDS_PER_COMMIT) await commit();
      }
    } finally {
      await commit();
    }
  }

  /** Turns a time into an offset. A group would lose the records that a selection by time omits below its commit. */
  async #withoutTime(topic: string, partition: number, position: string): Promise<string> {
    if (/^(?:start|end|-?\d+)$/.test(position)) return position;
    const { partitions } = await this.#admin.request<TopicOffsets>(
      'GET',
      `${topicPath(topic)}/offsets${queryString({ partition, at: position })}`,
    );
    return String(partitions[0]!.at[0]!.offset);
  }

  async #partitions(topic: string): Promise<readonly number[]> {
    if (this.#selection.partition !== undefined) return [Number(this.#selection.partition)];
    const { partitions } = await this.#admin.request<TopicDetail>('GET', topicPath(topic));
    return Array.from({ length: partitions }, (_, partition) => partition);
  }

  async #fetchCommittedOffsets(topic: string, group: string): Promise<ReadonlyMap<number, number>> {
    const path = `/api/v1/groups/${encodeURIComponent(group)}/offsets`;
    const { partitions } = await this.#admin.request<GroupOffsets>('GET', path).catch((error: unknown) => {
      // The first commit creates the group.
      if (error instanceof CommandError && error.code === 'not_found') return { partitions: [] };
      throw error;
    });
    const offsets = partitions.filter((entry) => entry.topic === topic);
    return new Map(
      offsets.flatMap(({ partition, committed }) => (committed === null ? [] : [[partition, committed]])),
    );
  }

  /** Returns the offset after the last printed record. */
  async #read(
    topic: string,
    partition: string | undefined,
    { from, to }: Range,
  ): Promise<number | undefined> {
    let nextOffset: number | undefined;
    let cursor: string | undefined;
    do {
      const limit = Number.isFinite(this.#remainingRecords) ? this.#remainingRecords : undefined;
      const position = cursor === undefined ? { from, to, partition } : { cursor };
      let end: RecordsEnd | undefined;
      for await (const lines of this.#lineBatches(
        `${topicPath(topic)}/records${queryString({ ...position, limit, ...this.#filterParameters })}`,
      )) {
        end = parseTrailer(lines.at(-1)!);
        if (end !== undefined) lines.pop();
        if (lines.length === 0) continue;
        this.#isOutputOpen = await this.#print(this.#formatLines(lines));
        if (!this.#isOutputOpen) return nextOffset;
        this.#remainingRecords -= lines.length;
        this.#printedRecords += lines.length;
        nextOffset = parseRecordOffset(lines.at(-1)!) + 1;
        if (this.#isInterrupted) return nextOffset;
        this.#progress.update(() => `${this.#printedRecords} records`);
      }
      if (end === undefined) {
        if (this.#isInterrupted) return nextOffset;
        throw new CommandError('the response was truncated');
      }
      if (end.warning !== undefined) this.#io.err(`warning: ${end.warning}.\n`);
      if (end.heldPartitions !== undefined) this.#io.err(heldWarning(topic, end.heldPartitions));
      if (end.error !== undefined) throw new CommandError(end.error.message);
      cursor = end.next ?? undefined;
    } while (cursor !== undefined && this.#remainingRecords > 0);
    return nextOffset;
  }

  /** The first stream that ends, for whatever reason, ends the others. */
  async #followTopics(from: string): Promise<void> {
    const ended = new AbortController();
    const { interrupted } = this.#io;
    const signal = interrupted === undefined ? ended.signal : AbortSignal.any([ended.signal, interrupted]);
    const streams = this.#selection.topics.map((topic) => this.#follow(topic, from, signal));
    await Promise.race(streams).finally(() => ended.abort());
  }

  async #follow(topic: string, from: string, signal: AbortSignal): Promise<void> {
    const parameters = {
      from,
      partition: this.#selection.partition,
      overflow: 'wait',
      ...this.#filterParameters,
    };
    let event = '';
    for await (const text of this.#admin.lines(`${topicPath(topic)}/tail${queryString(parameters)}`, {
      signal,
    })) {
      if (text.startsWith('event: ')) event = text.slice('event: '.length);
      else if (text.startsWith('data: ')) {
        const data = text.slice('data: '.length);
        if (event === 'record') {
          // Counted before the write, during which another topic's record can arrive.
          const remaining = --this.#remainingRecords;
          if (remaining < 0 || !(await this.#print(this.#formatLines([data]))) || remaining === 0) return;
        } else if (event === 'end') throw new CommandError(`${event}: ${data}`);
        else if (event === 'held') this.#io.err(heldWarning(topic, JSON.parse(data).partitions));
        else if (event !== 'start' && event !== 'position') this.#io.err(`${event}: ${data}\n`);
      }
    }
    if (!signal.aborted) throw new CommandError('the connection was lost', EXIT.unreachable);
  }

  #lineBatches(path: string): AsyncGenerator<string[]> {
    // Passing a signal disables the request timeout.
    const signal = this.#io.interrupted ?? new AbortController().signal;
    return this.#admin.lineBatches(path, { signal });
  }

  get #filterParameters(): Readonly<Record<string, string | undefined>> {
    const { match, contains, where, uncommitted, key, value } = this.#options;
    // A cell holds JSON as it is stored. Parsing it here would round large integers.
    const encodingOf = (format: Format): string | undefined =>
      format === 'json' && this.#options.format === CSV_FORMAT ? undefined : ENCODINGS[format];
    const keyEncoding = encodingOf(key);
    return {
      // The API applies keyEncoding to the key filter too.
      key: match !== undefined && keyEncoding === 'base64' ? Buffer.from(match).toString('base64') : match,
      contains,
      where,
      decode: this.#options.decode === true ? decodedForm(this.#options) : undefined,
      mqttFilter: this.#selection.mqttFilter,
      isolation: uncommitted === true ? 'read_uncommitted' : undefined,
      keyEncoding,
      valueEncoding: encodingOf(value),
    };
  }
}

export const topicPath = (topic: string): string => `/api/v1/topics/${encodeURIComponent(topic)}`;

function heldWarning(topic: string, [first, ...others]: readonly number[]): string {
  const more = others.length > 0 ? ` and ${others.length} more` : '';
  return `warning: an open transaction holds later records back in partition ${topic}-${first}${more}. Run "polylog transactions list" to find it.\n`;
}

/** Parses the last line of a response, which holds the continuation cursor. */
function parseTrailer(text: string): RecordsEnd | undefined {
  return text.startsWith('{"end":') ? (JSON.parse(text) as { readonly end: RecordsEnd }).end : undefined;
}

/** The offset field precedes the key and value, so the first match cannot be user data. */
function parseRecordOffset(text: string): number {
  return Number(/"offset":(\d+)/.exec(text)?.[1]);
}
