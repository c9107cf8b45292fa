// A Parquet sink's directory or bucket prefix, and the object that reserves it for one sink of one hub. See README.md.
import type { ParquetTarget } from '../../../../../protocols/port/index.ts';
import { type ObjectStore, TargetOutage, type WriterContext } from '../../writer.ts';
import { fileColumnsOf, type Layout } from './columns.ts';

/** Readers skip names that start with `_`, and no object in it ends with `.parquet`. */
export const STATE_FOLDER = '_polylog';
export const STATE_VERSION = 1;
/** The version of an `owner.json` with a column of microseconds. Release 0.12.0 refuses it. */
const MICROSECONDS_VERSION = 2;
const OWNER_KEY = `${STATE_FOLDER}/owner.json`;
const OTHER_URL = 'Give the sink another url.';

interface Owner {
  readonly version: number;
  readonly clusterId: string;
  readonly sink: string;
  /** Each is a name, a space and a type. */
  readonly columns: readonly string[];
}

export class Archive {
  readonly store: ObjectStore;
  readonly url: string;
  /** That of the location's files, once the owner has been read. */
  layout: Layout;
  readonly #context: WriterContext;
  /** The first is for a new location. */
  readonly #layouts: readonly [Layout, Layout];
  #refusesOverwrites = false;

  constructor(context: WriterContext, target: ParquetTarget, store: ObjectStore) {
    this.store = store;
    this.url = target.displayUrl;
    this.#context = context;
    const { columns, rowsFrom, timeZone, dayRules } = target;
    this.layout = { columns, rowsFrom, timeZone, dayRules };
    this.#layouts = [this.layout, { ...this.layout, hasNanoseconds: true }];
  }

  /** Reserves the location unless the sink has it. Throws if the sink must not write there. */
  async claim(isKnown: boolean, signal: AbortSignal): Promise<void> {
    let owner = await this.readOwner(isKnown, signal);
    if (owner === undefined) {
      await this.create(OWNER_KEY, Buffer.from(`${JSON.stringify(this.#newOwner())}\n`), signal);
      owner = (await this.readOwner(true, signal))!;
    }
    if (!this.#refusesOverwrites) await this.#requireNoOverwrite(OWNER_KEY, owner, signal);
  }

  /**
   * Like {@link claim}, but leaves no object behind. Returns whether the sink has the location.
   * @param name of the object that is written. Concurrent tests need different ones.
   */
  async test(isKnown: boolean, name: string, signal: AbortSignal): Promise<boolean> {
    const owner = await this.readOwner(isKnown, signal);
    const [key, bytes] = [`${STATE_FOLDER}/${name}`, Buffer.from('test\n')];
    await this.create(key, bytes, signal);
    await this.#requireNoOverwrite(key, bytes, signal).finally(() => this.store.delete(key, signal));
    return owner !== undefined;
  }

  /** Returns false if the object exists. */
  create(key: string, bytes: Uint8Array, signal: AbortSignal): Promise<boolean> {
    return this.store.put(key, bytes, signal).then(
      () => true,
      (error: { code?: string }) => (error.code === 'exists' ? false : Promise.reject(error)),
    );
  }

  read(key: string, signal: AbortSignal): Promise<Buffer | undefined> {
    return this.store
      .get(key, undefined, signal)
      .catch((error: { code?: string }) => (error.code === 'missing' ? undefined : Promise.reject(error)));
  }

  /** Parses the JSON of a state object. */
  parse<State>(key: string, json: Buffer): State {
    let state: { version?: unknown } | null = null;
    try {
      state = JSON.parse(json.toString());
    } catch {} // reported below
    if (state?.version === STATE_VERSION || state?.version === MICROSECONDS_VERSION) return state as State;
    throw new TargetOutage(`${key} in ${this.url} is damaged, or a later release wrote it.`);
  }

  /** The error for state that the sink has written and no longer finds. */
  missing(what: string): TargetOutage {
    return new TargetOutage(
      `${this.url} no longer has ${what} in ${STATE_FOLDER}/. Mount its file system, or put that folder back. ` +
        `If it was deleted on purpose, run \`polylog sinks reset ${this.#context.sink.name} --to TARGET\` to say where to continue.`,
    );
  }

  /** @param isKnown whether the sink has used the location before. An empty one is then a mount point without its mount. */
  async readOwner(isKnown: boolean, signal: AbortSignal): Promise<Buffer | undefined> {
    const bytes = await this.read(OWNER_KEY, signal);
    if (bytes === undefined) {
      if (isKnown) throw this.missing("the sink's state");
      return undefined;
    }
    const { clusterId, sink, columns } = this.parse<Owner>(OWNER_KEY, bytes);
    if (clusterId !== this.#context.clusterId)
      throw new TargetOutage(`${this.url} belongs to another hub, with the ID ${clusterId}. ${OTHER_URL}`);
    if (sink !== this.#context.sink.name)
      throw new TargetOutage(`${this.url} belongs to sink "${sink}". ${OTHER_URL}`);
    const layout = this.#layouts.find((each) => ownerColumnsOf(each).join('\n') === columns.join('\n'));
    if (layout === undefined)
      throw new TargetOutage(
        'Readers need the same columns in every file. To change them, pause the sink, give it another url, reload, ' +
          `run \`polylog sinks reset ${sink} --to shift:0\`, and resume it. Or restore the columns of ${this.url}: ${columns.join(', ')}.`,
      );
    this.layout = layout;
    return bytes;
  }

  #newOwner(): Owner {
    const [layout] = this.#layouts;
    const hasMicroseconds = fileColumnsOf(layout).some(({ type }) => type === 'timestamp(us)');
    return {
      version: hasMicroseconds ? MICROSECONDS_VERSION : STATE_VERSION,
      clusterId: this.#context.clusterId,
      sink: this.#context.sink.name,
      columns: ownerColumnsOf(layout),
    };
  }

  /** Writes an existing object again with the same bytes, which is harmless if the store allows it. */
  async #requireNoOverwrite(key: string, bytes: Buffer, signal: AbortSignal): Promise<void> {
    this.#refusesOverwrites = !(await this.create(key, bytes, signal));
    if (!this.#refusesOverwrites)
      throw new TargetOutage(
        `The server of ${this.url} ignores If-None-Match, so records could be written twice. Use a server with conditional writes.`,
      );
  }
}

function ownerColumnsOf(layout: Layout): string[] {
  return fileColumnsOf(layout).map(({ name, type }) => `${name} ${type}`);
}
