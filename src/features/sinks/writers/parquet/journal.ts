// The numbered entries that hold one partition's cursor in an archive, and make its files appear exactly once. See README.md.
import { randomBytes } from 'node:crypto';
import { freeBuffer } from '../../../../../storage/base/free-buffer.ts';
import { sum } from '../../../../../storage/base/sum.ts';
import type { Position } from '../../position.ts';
import { type SourcePartition, WriterFenced } from '../../writer.ts';
import { type Archive, STATE_FOLDER, STATE_VERSION } from './archive.ts';

const NUMBER_DIGITS = 12;
const ENTRY_NAME = new RegExp(`/(\\d{${NUMBER_DIGITS}})$`);
const NEWLINE = 0x0a;

export interface DayFile {
  /** As YYYY-MM-DD. */
  readonly day: string;
  readonly bytes: Uint8Array;
}

/** An entry is this as one line of JSON, followed by the bytes of the files. */
interface EntryHeader {
  readonly version: number;
  /** Random, so that no two writers create the same bytes. */
  readonly id: string;
  readonly position: Position;
  readonly files: readonly { readonly key: string; readonly size: number }[];
}

interface Entry extends EntryHeader {
  readonly data: Buffer;
}

export class Journal {
  readonly #archive: Archive;
  readonly #source: SourcePartition;
  readonly #folder: string;
  /** The numbers of the entries that exist, in ascending order. */
  #numbers: number[] = [];

  constructor(archive: Archive, source: SourcePartition) {
    this.#archive = archive;
    this.#source = source;
    this.#folder = `${STATE_FOLDER}/${source.partition}-${source.topicId}/`;
  }

  /** Returns the last entry, without changing anything. */
  async read(signal: AbortSignal): Promise<Entry | undefined> {
    this.#numbers = await this.#list(signal);
    if (this.#last === 0) return undefined;
    const key = this.#keyOf(this.#last);
    const bytes = await this.#archive.read(key, signal);
    if (bytes === undefined) throw this.#fenced();
    const headerEnd = bytes.indexOf(NEWLINE) + 1;
    const header = this.#archive.parse<EntryHeader>(key, bytes.subarray(0, headerEnd));
    const data = bytes.subarray(headerEnd);
    if (data.length !== sum(header.files, ({ size }) => size))
      throw new Error(`${key} in ${this.#archive.url} is damaged.`);
    return { ...header, data };
  }

  /** Writes the files of the entry that {@link read} returned, and fences its writer. */
  async takeOver(last: Entry | undefined, position: Position, signal: AbortSignal): Promise<void> {
    await this.#requireLast([this.#last], signal);
    if (last !== undefined) await this.#writeFiles(last, signal);
    await this.#finish(position, signal);
  }

  /** Stores the position and the files together. If it fails, the next {@link takeOver} finds both or neither. Frees the files. */
  async commit(position: Position, files: readonly DayFile[], signal: AbortSignal): Promise<void> {
    const previous = this.#last;
    await this.#requireLast([previous], signal);
    if (files.length > 0) {
      const entry = await this.#append(position, files, signal);
      // A writer that was slow can create a number that its successor has used and deleted.
      await this.#requireLast([previous, previous + 1], signal);
      await this.#writeFiles(entry, signal);
    }
    await this.#finish(position, signal);
  }

  get #last(): number {
    return this.#numbers.at(-1) ?? 0;
  }

  async #append(position: Position, dayFiles: readonly DayFile[], signal: AbortSignal): Promise<Entry> {
    const { topic, partition } = this.#source;
    const number = this.#last + 1;
    const id = randomBytes(8).toString('hex');
    const name = `${partition}-${String(position.writtenEnd - 1).padStart(NUMBER_DIGITS, '0')}-${id}.parquet`;
    const files = dayFiles.map(({ day, bytes }) => ({
      key: `${folderOf(topic)}/date=${day}/${name}`,
      size: bytes.length,
    }));
    const header: EntryHeader = { version: STATE_VERSION, id, position, files };
    const line = Buffer.from(`${JSON.stringify(header)}\n`);
    const bytes = Buffer.concat([line, ...dayFiles.map((file) => file.bytes)]);
    for (const file of dayFiles) freeBuffer(file.bytes);
    if (!(await this.#archive.create(this.#keyOf(number), bytes, signal))) throw this.#fenced();
    this.#numbers.push(number);
    return { ...header, data: bytes.subarray(line.length) };
  }

  /** A file that exists is this entry's own, because its name has the entry's ID. */
  async #writeFiles({ files, data }: Entry, signal: AbortSignal): Promise<void> {
    let start = 0;
    for (const { key, size } of files) {
      await this.#archive.create(key, data.subarray(start, start + size), signal);
      start += size;
    }
  }

  /** Leaves one entry without files, so that a file which a user deletes does not return. */
  async #finish(position: Position, signal: AbortSignal): Promise<void> {
    await this.#append(position, [], signal);
    // In ascending order: while an entry exists, the next one has never been deleted.
    while (this.#numbers.length > 1) {
      await this.#archive.store.delete(this.#keyOf(this.#numbers[0]!), signal);
      this.#numbers.shift();
    }
  }

  /** Throws unless the journal ends with these entries. 0 stands for an empty journal. */
  async #requireLast(expected: readonly number[], signal: AbortSignal): Promise<void> {
    const numbers = await this.#list(signal);
    if ([0, ...numbers].slice(-expected.length).join() !== expected.join()) throw this.#fenced();
    this.#numbers = numbers;
  }

  async #list(signal: AbortSignal): Promise<number[]> {
    const objects = await Array.fromAsync(this.#archive.store.list(this.#folder, signal));
    return objects.flatMap(({ key }) => Number(ENTRY_NAME.exec(key)?.[1]) || []);
  }

  #keyOf(number: number): string {
    return this.#folder + String(number).padStart(NUMBER_DIGITS, '0');
  }

  #fenced(): WriterFenced {
    const { topic, partition } = this.#source;
    return new WriterFenced(`The position of ${topic}-${partition} in ${this.#archive.url} has changed.`);
  }
}

/** A store's names start with a letter, a digit or `_`, and have at most 200 characters. No topic has a `+`. */
function folderOf(topic: string): string {
  if (/^\w.{0,199}$/.test(topic) && topic !== STATE_FOLDER) return topic;
  return `topic+${topic.slice(0, 190)}${topic.length > 190 ? `/topic+${topic.slice(190)}` : ''}`;
}
