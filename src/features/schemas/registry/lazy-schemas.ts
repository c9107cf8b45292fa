// `Hub.schemas`. It imports and opens the registry on first use.

import { SPARKPLUG_LEVEL } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type {
  DecoderOptions,
  Hub,
  MetricSink,
  Partition,
  Principal,
  RegisteredSchema,
  RegistryProblem,
  RegistryRequest,
  RegistryResponse,
  SchemaReader,
  Schemas,
  Service,
  StateRecord,
  SubjectVersion,
  TopicView,
  ValueDecoder,
} from '../../../../protocols/port/index.ts';
import type { BirthStore } from '../decoding/birth-store.ts';
import { BIRTH_APPEND_METHOD, BIRTH_TOPIC } from '../decoding/birth-table.ts';
import { endsWithSparkplug } from '../decoding/sparkplug-probe.ts';
import type { Registry } from './registry.ts';
import type { AppendRequest } from './store.ts';

const APPEND_METHOD = 'schemas/append';

export class LazySchemas implements Schemas, Service {
  readonly #hub: Hub;
  readonly #stopHandling: (() => void) | undefined;
  #stopHandlingBirths: (() => void) | undefined;
  #opening: Promise<Registry> | undefined;
  #registry: Registry | undefined;
  /** The first partition of each topic that has been noted, and each partition that has been probed. */
  readonly #noted = new WeakSet<Partition>();
  readonly #probed = new WeakSet<Partition>();
  #revision = 0;
  #isClosed = false;

  constructor(hub: Hub) {
    this.#hub = hub;
    // Any node can become the leader of the registry's topic.
    this.#stopHandling = hub.cluster.multiNode?.peers.handle(APPEND_METHOD, async (request: AppendRequest) =>
      (await this.#open()).store.append(request),
    );
  }

  /** Makes every removal of records wait until their Sparkplug births are stored. */
  async start(): Promise<void> {
    const { cluster, topics, mapping } = this.#hub;
    const hasTable = (): boolean => topics.get(BIRTH_TOPIC) !== undefined;
    this.#stopHandlingBirths = cluster.multiNode?.peers.handle(
      BIRTH_APPEND_METHOD,
      async (records: StateRecord[]) => (await this.#births()).table.append(records),
    );
    this.#hub.guardRemovals(async ({ topicId, partition }, endOffset) => {
      const topic = topics.getById(topicId);
      const log = topic?.partitions[partition];
      if (topic?.internal !== false || log === undefined || !Number.isFinite(endOffset)) return endOffset;
      const isMapped = mapping.topicsFor('spBv1.0/#', { onlyTopic: topic.name }).length > 0;
      if (!isMapped && !hasTable() && !this.#registry?.hasBirths) return endOffset;
      return this.#isClosed ? 0 : (await this.#births()).beforeRemoval(topic, log, endOffset, isMapped);
    });
    // The next lookup or removal repeats a failed load, and reports it.
    if (hasTable())
      this.#births()
        .then((births) => births.load())
        .catch(() => {});
  }

  get isReady(): boolean {
    return this.#registry?.store.hasLoaded === true;
  }

  get revision(): number {
    return this.#revision;
  }

  async catchUp(): Promise<boolean> {
    return (await this.#open()).catchUp();
  }

  byId(id: number): RegisteredSchema | undefined {
    return this.#registry?.store.state.byId(id);
  }

  byGuid(guid: string): RegisteredSchema | undefined {
    return this.#registry?.store.state.byGuid(guid)[0];
  }

  subjects(prefix: string): readonly string[] {
    return this.#registry?.store.state.subjectsWith(prefix) ?? [];
  }

  versions(subject: string): readonly SubjectVersion[] {
    return this.#registry?.store.state.versions(subject) ?? [];
  }

  reader(id: number): SchemaReader | undefined {
    const schema = this.#registry?.store.state.byId(id);
    return schema && this.#registry?.cache.get(schema);
  }

  async loadReader(id: number): Promise<SchemaReader | undefined> {
    return this.#registry?.loadReader(id);
  }

  async openDecoder(options: DecoderOptions): Promise<ValueDecoder> {
    return (await this.#open()).openDecoder(options);
  }

  noteSparkplug(name: string): void {
    const topic = this.#hub.topics.get(name);
    if (topic?.internal !== false || this.#noted.has(topic.partitions[0]!) || this.#isClosed) return;
    this.#noted.add(topic.partitions[0]!);
    void this.#births().then((births) => births.register(topic));
  }

  async holdsSparkplug({ name, topicId, partitions }: TopicView): Promise<boolean> {
    if (name.includes(SPARKPLUG_LEVEL) || this.#noted.has(partitions[0]!)) return true;
    if (this.#hub.topics.get(BIRTH_TOPIC) !== undefined) {
      const births = await this.#births();
      // The probe below stands in for an unreadable table.
      await births.load().catch(() => {});
      if (births.has(topicId)) return true;
    }
    for (const log of partitions) {
      if (this.#probed.has(log) || !log.hasKnownEnd || log.lastStableOffset === log.logStartOffset) continue;
      // The caller's own scan reports an unreadable partition.
      const isFound = await endsWithSparkplug(log).catch(() => undefined);
      if (isFound === false) this.#probed.add(log);
      if (!isFound) continue;
      this.noteSparkplug(name);
      return true;
    }
    return false;
  }

  mayRead(principal: Principal, id: number): boolean {
    return this.#registry?.mayRead(principal, id) === true;
  }

  async serve(request: RegistryRequest): Promise<RegistryResponse> {
    return (await this.#open()).serve(request);
  }

  problems(): readonly RegistryProblem[] {
    return this.#registry?.problems() ?? [];
  }

  collect(sink: MetricSink): void {
    this.#registry?.collect(sink);
  }

  close(): void {
    this.#isClosed = true;
    this.#stopHandling?.();
    this.#stopHandlingBirths?.();
    this.#registry?.close();
  }

  async #births(): Promise<BirthStore> {
    return (await this.#open()).births();
  }

  #open(): Promise<Registry> {
    this.#opening ??= import('./registry.ts').then(({ Registry }) => {
      this.#registry = new Registry(this.#hub, APPEND_METHOD, () => {
        this.#revision++;
      });
      if (this.#isClosed) this.close();
      return this.#registry;
    });
    return this.#opening;
  }
}
