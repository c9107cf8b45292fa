// The state of one query, which the scans of its partitions share.

import { createHash } from 'node:crypto';
import { ownerOf, resourceOwner } from '../../protocols/access/owners.ts';
import { type Predecessor, predecessorOf } from '../../protocols/mapping/own-history.ts';
import { intersects } from '../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../protocols/mapping/reach.ts';
import { parseSparkplugTopic, siblingTopic } from '../../protocols/mapping/sparkplug-topic.ts';
import { matchesAny } from '../../protocols/mapping/topic-filter.ts';
import type {
  Partition,
  Principal,
  ReadOptions,
  ReadResult,
  ValueDecoder,
} from '../../protocols/port/index.ts';
import { EARLINESS_MS } from '../../protocols/records/reading-time.ts';
import { yieldIfDue } from '../../storage/base/scheduler.ts';
import type { ReadingsRule } from '../config/history.ts';
import type { Block } from './block.ts';
import type { Column, PackedBuckets } from './buckets.ts';
import type { SeriesEngine } from './engine.ts';
import { ALL_FIELDS } from './fields.ts';
import { omissionOf } from './omissions.ts';
import type { Selection, TimeRange } from './query.ts';
import { type ResultLimits, SeriesResult } from './result.ts';
import { SPARKPLUG_LATENESS_MS } from './samples.ts';
import { sourceFilters } from './sparkplug-filters.ts';

export interface QueryOptions extends ResultLimits {
  readonly selection: Selection;
  readonly range: TimeRange;
  /** Scans each gap in offset order instead of in parallel, so that buckets keep their counter resets. */
  readonly isOrdered?: boolean;
  readonly partitions: readonly Partition[];
  /** Whether the selected records can include Sparkplug messages. */
  readonly hasSparkplug: boolean;
  /** These may have acknowledged records that this node does not know of. */
  readonly unconfirmed: ReadonlySet<Partition>;
  /** Whether other partitions may hold matches that are not indexed yet. */
  readonly mayLackRedirects: boolean;
  readonly principal: Principal;
  /** See `Mapping.routing`. */
  readonly routing: string;
  readonly rules: readonly ReadingsRule[];
  readonly timeoutMs: number;
  /** Narrows the selection further. It is asked with the field `*` whether a topic's omissions count. */
  accepts?(topic: string, field: string): boolean;
  read(partition: Partition, options: ReadOptions): Promise<ReadResult>;
  isAbandoned(): boolean;
  /** Called with the memory that the result and the decoders hold. */
  onHeld(bytes: number): void;
}

export class RunningQuery {
  readonly engine: SeriesEngine;
  readonly options: QueryOptions;
  readonly result: SeriesResult;
  readonly owner: string;
  readonly startMs: number;
  /** That of the options, with the filters of the messages that the series come from. */
  readonly selection: Selection;
  readonly selectionKey: string;
  /** Equal for queries that may read the same topics and schemas. */
  readonly readerKey: string;
  /** The rules that can apply to the selected topics. */
  readonly rules: readonly ReadingsRule[];
  /** The timestamps of the records that can hold readings within the range. */
  readonly recordRange: TimeRange;
  /** Set if the selection can include the topics of an earlier device of the caller's name. */
  readonly predecessor: Predecessor | undefined;
  hasFailed = false;
  readonly #readableGuids = new Map<number, string | undefined>();
  readonly #decoders = new Map<string, Promise<ValueDecoder>>();
  readonly #decoderBytes = new Map<string, number>();

  constructor(engine: SeriesEngine, options: QueryOptions) {
    const { access, clock } = engine.hub;
    const { principal, routing, hasSparkplug } = options;
    const selection = { ...options.selection, filters: sourceFilters(options.selection) };
    this.selection = selection;
    this.engine = engine;
    this.options = options;
    this.result = new SeriesResult(options.range, options, selection.part === 'states');
    this.owner = resourceOwner(access, principal);
    this.startMs = clock.monotonic();
    const patterns = selection.filters.map((filter) => filterPattern(filter));
    const overlaps = (filter: string) => patterns.some((each) => intersects(each, filterPattern(filter)));
    const applies = ({ match }: ReadingsRule) => overlaps(match);
    const predecessor = predecessorOf(engine.hub, ownerOf(access, principal));
    this.predecessor = predecessor?.filters.some(overlaps) ? predecessor : undefined;
    this.rules = options.rules.filter(applies);
    const timedRules = this.rules.filter(({ time }) => hasSparkplug || time !== undefined);
    this.recordRange = widen(options.range, [
      ...timedRules.map(({ latenessMs }) => latenessMs),
      ...(hasSparkplug ? [SPARKPLUG_LATENESS_MS] : []),
    ]);
    this.selectionKey = createHash('sha256')
      .update(JSON.stringify([selection, routing, this.rules]))
      .digest('base64');
    this.readerKey = access.enforced ? JSON.stringify([principal, access.version]) : '';
  }

  /** Call it only when work remains, because a timeout marks the result as partial. */
  isStopped(): boolean {
    const { timeoutMs } = this.options;
    if (this.hasFailed || this.options.isAbandoned()) return true;
    if (this.engine.hub.clock.monotonic() - this.startMs < timeoutMs) return false;
    const message = `the scan did not finish within ${timeoutMs / 1000} s; repeat the query to continue it`;
    this.result.markPartial('time', message);
    return true;
  }

  /** Returns undefined while the owner's share of the event loop lasts. */
  waitForTurn(): Promise<void> | undefined {
    return yieldIfDue('queries', this.owner);
  }

  mayRead(mqttTopic: string, kafkaTopic: string): boolean {
    const { access } = this.engine.hub;
    return !access.enforced || access.allowsMqtt(this.options.principal, 'read', mqttTopic, kafkaTopic);
  }

  /** Whether the topic has births or deaths that can end a value which the caller may read. */
  endsHeldValues(mqttTopic: string, kafkaTopic: string): boolean {
    const parts = this.selection.part === 'states' ? parseSparkplugTopic(mqttTopic) : undefined;
    if (parts?.kind !== 'BIRTH' && parts?.kind !== 'DEATH') return false;
    const { access } = this.engine.hub;
    if (!access.enforced || this.selection.filters.includes(mqttTopic)) return true;
    const devices = { ...parts, owner: 'D', device: '/+' } as const;
    return (['DATA', 'BIRTH'] as const).some(
      (kind) =>
        this.mayRead(siblingTopic(parts, kind), kafkaTopic) ||
        (parts.owner === 'N' &&
          access.allowsSubscription(this.options.principal, siblingTopic(devices, kind))),
    );
  }

  /** Whether the caller has lost a schema that decoded the block, or has gained one that was missing. */
  hasChangedSchema({ schemas: used }: Block): boolean {
    const { schemas } = this.engine.hub;
    const guids = this.#readableGuids;
    for (const [id, guid] of used ?? []) {
      if (!guids.has(id))
        guids.set(id, schemas.mayRead(this.options.principal, id) ? schemas.byId(id)?.guid : undefined);
      if (guids.get(id) !== guid) return true;
    }
    return false;
  }

  /**
   * See {@link SeriesResult.add}. Access rules and patterns can be slow, so it takes turns between series.
   * @param isBeforeRemoval whether the records arrived before the {@link predecessor} was removed
   */
  async add(buckets: PackedBuckets, kafkaTopic: string, isBeforeRemoval: boolean): Promise<boolean> {
    const visible: boolean[] = [];
    for (const column of buckets.columns) {
      const turn = this.waitForTurn();
      if (turn !== undefined) {
        await turn;
        if (this.isStopped()) return true;
      }
      visible.push(this.#isVisible(column, kafkaTopic, isBeforeRemoval));
    }
    const isAdded = this.result.add(buckets, visible);
    this.#reportMemory();
    return isAdded;
  }

  /** A birth or death is never output. It ends held values even if the caller may not read its message. */
  #isVisible({ topic, field, kind, source }: Column, kafkaTopic: string, isBeforeRemoval: boolean): boolean {
    if (kind === 'lifecycle') return this.endsHeldValues(topic, kafkaTopic);
    const { selection, accepts } = this.options;
    const isScannedForOthers = source !== undefined || this.selection.filters !== selection.filters;
    return (
      (!isScannedForOthers || matchesAny(selection.filters, topic)) &&
      this.mayRead(source ?? topic, kafkaTopic) &&
      !(isBeforeRemoval && this.predecessor?.hasTopic(source ?? topic)) &&
      (accepts?.(topic, kind === 'null' || omissionOf(field) ? ALL_FIELDS : field) ?? true)
    );
  }

  decoderOf(topic: string): Promise<ValueDecoder> {
    const decoder =
      this.#decoders.get(topic) ??
      this.engine.hub.schemas.openDecoder({
        topic,
        owner: this.owner,
        principal: this.options.principal,
        isExact: false,
        onHeld: (bytes) => {
          this.#decoderBytes.set(topic, bytes);
          this.#reportMemory();
        },
      });
    this.#decoders.set(topic, decoder);
    return decoder;
  }

  #reportMemory(): void {
    let bytes = this.result.byteLength;
    for (const decoderBytes of this.#decoderBytes.values()) bytes += decoderBytes;
    this.options.onHeld(bytes);
  }
}

function widen(range: TimeRange, latenessesMs: readonly number[]): TimeRange {
  if (latenessesMs.length === 0) return range;
  return { fromMs: Math.max(0, range.fromMs - EARLINESS_MS), toMs: range.toMs + Math.max(...latenessesMs) };
}
