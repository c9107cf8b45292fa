// One query's work on one partition: uses the cached blocks, skips what lies outside the range, and scans the rest.
//
// The cache has three lists per partition: the timestamps of scanned offsets, which all queries share; the buckets of
// a selection, which all users share; and the buckets that needed decoding, because users may read different schemas.

import type { Partition, SpanProgress } from '../../protocols/port/index.ts';
import { type Block, isOutside, type Offsets, subtract } from './block.ts';
import { decodeRecords } from './decode.ts';
import { isThinned } from './deferred-values.ts';
import type { Extract } from './extracts/store.ts';
import { findPredecessorEnd } from './predecessor-end.ts';
import type { RunningQuery } from './running-query.ts';
import type { ScanJob, ScanReply } from './scan-job.ts';

const READ_BYTES = 1024 * 1024;
const PROBE_BYTES = 4096;
/** Fewer offsets are scanned sooner than the segments are listed. */
const SEGMENT_LOOKUP_OFFSETS_MIN = 10_000;
/** A query that scans less of the log causes no extracts to be built. */
const EXTRACT_SCANNED_BYTES_MIN = 256 * 1024;
/** The cache keeps a block with a missing schema or birth message for this long. */
const PROVISIONAL_MS = 60_000;

export interface Piece extends Offsets {
  /** Whether to scan only the query's time range. The buckets are then of no use to other queries. */
  readonly isClipped?: boolean;
}

/** The partition cannot be read now. */
export class ScanError extends Error {}

export class PartitionScan {
  readonly partition: Partition;
  readonly #query: RunningQuery;
  /** Undefined if nothing may be cached. */
  readonly #logVersion: string | undefined;
  readonly #timesKey: string;
  readonly #sharedKey: string;
  readonly #decodedKey: string;
  /** Every record below this offset is older than the range. */
  #start = 0;
  /** The records below this offset arrived before the removal of the caller's predecessor. No block in use spans it. */
  #predecessorEnd = 0;
  /** A thread that reads the file itself cannot leave out aborted transactions. */
  #hasAborts = false;
  /** The valid extracts that this query can use, in offset order. */
  #extracts: readonly Extract[] = [];
  #scannedBytes = 0;

  constructor(query: RunningQuery, partition: Partition) {
    this.partition = partition;
    this.#query = query;
    this.#logVersion = query.engine.logVersionOf(partition);
    this.#timesKey = `${this.#logVersion}`;
    this.#sharedKey = `${this.#timesKey} ${query.selectionKey}`;
    this.#decodedKey = `${this.#sharedKey} ${query.readerKey}`;
  }

  /** Adds the cached buckets to the result, and returns what is left to scan. @throws ScanError */
  async plan(): Promise<Piece[]> {
    const pieces = await this.#plan();
    const end = this.#predecessorEnd;
    return pieces.flatMap((piece) =>
      spans(piece, end)
        ? [
            { ...piece, end },
            { ...piece, start: end },
          ]
        : piece,
    );
  }

  async #plan(): Promise<Piece[]> {
    const { partition } = this;
    const { recordRange: range, engine } = this.#query;
    const { lastStableOffset: end, hasKnownEnd } = partition;
    const first = await partition.offsetForTime(range.fromMs, 'lastStable').catch(toScanError);
    if (!hasKnownEnd) throw new ScanError('its leader has not answered yet');
    if (first === undefined || first.offset >= end) return [];
    this.#start = first.offset;
    const offsets = { start: first.offset, end };
    const { predecessor, options } = this.#query;
    if (predecessor !== undefined) {
      const read = (offset: number) =>
        options.read(partition, { offset, upTo: 'lastStable', maxBytes: PROBE_BYTES });
      const found = await findPredecessorEnd({ hub: engine.hub, predecessor, read }, offsets).catch(
        toScanError,
      );
      // A cached block may begin below the start, but those of its records lie outside the range.
      if (found > offsets.start) this.#predecessorEnd = found;
    }
    const cached = [...this.#find(this.#sharedKey, offsets), ...this.#find(this.#decodedKey, offsets)];
    const blocks = disjoint(
      cached.filter((block) => !spans(block, this.#predecessorEnd)),
      end,
    );
    const skipped = this.#find(this.#timesKey, offsets).filter((times) => isOutside(times, range));
    const edges: Piece[] = [];
    for (const block of blocks) {
      if (this.#query.isStopped()) return [];
      edges.push(...(await this.#use(block)));
    }
    const gaps = subtract(offsets, [...blocks, ...skipped]);
    const pieces = [...edges, ...gaps];
    const extractsEnd = engine.extracts.of(partition).at(-1)?.end ?? 0;
    const isLong = gaps.reduce((sum, gap) => sum + gap.end - gap.start, 0) >= SEGMENT_LOOKUP_OFFSETS_MIN;
    if (!isLong && pieces.every(({ start }) => start >= extractsEnd)) return pieces;
    const segments = await partition.segments().catch(toScanError);
    engine.extracts.validate(partition, segments);
    if (engine.hub.mapping.routing === this.#query.options.routing)
      this.#extracts = [...engine.extracts.of(partition)];
    // A single record with a timestamp in the future puts the lookup by time before these segments.
    const older = segments
      .filter(({ active, maxTimestampMs = range.fromMs }) => !active && maxTimestampMs < range.fromMs)
      .map(({ baseOffset, endOffset }) => ({ start: baseOffset, end: endOffset }));
    return [...edges, ...subtract(offsets, [...blocks, ...skipped, ...older])];
  }

  /** Call after the query, which the build would otherwise slow down. */
  requestExtracts(): void {
    if (this.#scannedBytes >= EXTRACT_SCANNED_BYTES_MIN)
      this.#query.engine.builder.request(this.partition, this.#start);
  }

  /** @throws ScanError */
  async scan(piece: Piece): Promise<void> {
    const { engine, owner } = this.#query;
    const pieces = [piece];
    for (let next = pieces.shift(); next !== undefined; next = pieces.shift()) {
      const current = next;
      pieces.unshift(...(await engine.runJob(owner, () => this.#scanPrefix(current))));
    }
  }

  /** Runs one job, and returns what is left to scan. */
  async #scanPrefix(piece: Piece): Promise<Piece[]> {
    const query = this.#query;
    let start = Math.max(piece.start, this.partition.logStartOffset);
    if (start >= piece.end || query.isStopped()) return [];
    const extract = this.#extracts.find(({ end }) => end > start);
    const isExtracted = extract !== undefined && extract.start <= start;
    const end = Math.min(piece.end, (isExtracted ? extract.end : extract?.start) ?? piece.end);
    const reply = await (isExtracted
      ? this.#readExtract(extract, { ...piece, start, end })
      : this.#runJob({ ...piece, start, end }));
    const left: Piece[] = [];
    for (const block of reply?.blocks ?? []) {
      if (!isExtracted) {
        query.engine.counters.scannedBytes += block.scannedBytes;
        this.#scannedBytes += block.scannedBytes;
        this.#keepTimes(block);
      }
      left.push(
        ...(await this.#accept(block, block === reply?.blocks.at(-1) ? reply.encoded : undefined, piece)),
      );
      start = block.end;
    }
    return start < piece.end ? [...left, { ...piece, start }] : left;
  }

  /** If the extract is of no use, the reply has no blocks, and the next job reads the log. */
  async #readExtract(extract: Extract, piece: Piece): Promise<ScanReply | undefined> {
    const { extracts, hub } = this.#query.engine;
    const reply = await this.#submit({ extractPath: extract.path }, piece);
    if (reply !== undefined && reply.refusal === undefined) extract.usedAtMs = hub.clock.monotonic();
    else this.#extracts = this.#extracts.filter((other) => other !== extract);
    if (reply?.refusal === 'damaged' && extracts.delete(extract))
      extracts.report(`${extract.path} is missing or damaged`);
    return reply;
  }

  /** Returns undefined if the query has stopped, or if the records were deleted meanwhile. */
  async #runJob(piece: Piece): Promise<ScanReply | undefined> {
    const { partition } = this;
    const query = this.#query;
    const options = { offset: piece.start, upTo: 'lastStable' } as const;
    if (!this.#hasAborts) {
      const result = await partition.readInThread<SpanProgress & ScanReply>(options, async (span) => {
        const reply = await this.#submit({ span }, piece);
        return reply?.progress && reply.blocks.length > 0 ? { ...reply, ...reply.progress } : undefined;
      });
      if (result?.aborted?.length) this.#hasAborts = true;
      else if (result !== undefined) return result;
    }
    if (query.isStopped()) return undefined;
    const range = await query.options.read(partition, { ...options, maxBytes: READ_BYTES });
    if (range.refused === 'offset-out-of-range' && partition.logStartOffset > piece.start) return undefined;
    if (range.refused !== undefined) throw new ScanError(range.message);
    try {
      const { nextOffset, aborted } = range;
      if (query.isStopped()) return undefined;
      if (nextOffset <= piece.start) throw new ScanError(`offset ${piece.start} is not readable`);
      const bytes = new Uint8Array(range.bytes.subarray(range.start, range.end));
      const reply = await this.#submit({ batches: { bytes, nextOffset, aborted } }, piece);
      if (reply === undefined && !query.isStopped()) throw new ScanError('the node is shutting down');
      return reply;
    } finally {
      range.release?.();
    }
  }

  #submit(source: ScanJob['source'], { start, end, isClipped }: Piece): Promise<ScanReply | undefined> {
    const query = this.#query;
    const { selection } = query;
    const { range, routing } = query.options;
    // For a single topic, buckets cost no more than timestamps, and a query of the next range can use them.
    const isWide = selection.filters.some((filter) => /[+#]/.test(filter));
    const job = {
      source,
      offsets: { start, end },
      selection,
      routing,
      kafkaTopic: this.partition.topic,
      partition: { topicId: this.partition.topicId, partition: this.partition.partition },
      rules: query.rules,
      clip: isClipped ? range : undefined,
      recordClip: isClipped ? query.recordRange : undefined,
      skipsFromMs: isWide ? query.recordRange.toMs : Number.POSITIVE_INFINITY,
    };
    return query.engine.threads.run(query.owner, job, () => !query.isStopped());
  }

  /** Caches a block and adds it to the result. Returns the parts that must be scanned again. */
  async #accept(scanned: Block, encoded: ScanReply['encoded'], piece: Piece): Promise<Piece[]> {
    const query = this.#query;
    const { isClipped } = piece;
    const { selection } = query;
    const { range } = query.options;
    const { topic, partition } = this.partition;
    if (scanned.buckets === undefined || (encoded !== undefined && isOutside(scanned, query.recordRange)))
      return [];
    let block = scanned;
    if (encoded !== undefined) {
      const decoded = await decodeRecords(scanned, encoded, {
        decoder: await query.decoderOf(topic),
        rules: query.rules,
        clip: isClipped ? range : undefined,
        partition,
        selection,
        guidOf: (id) => query.engine.hub.schemas.byId(id)?.guid ?? '',
        isNeeded: (mqttTopic) => query.mayRead(mqttTopic, topic) || query.endsHeldValues(mqttTopic, topic),
        isStopped: () => query.isStopped(),
        waitForTurn: () => query.waitForTurn(),
      });
      if (decoded === undefined) return [];
      if ('splitOffset' in decoded)
        return [
          { ...piece, start: scanned.start, end: decoded.splitOffset },
          { ...piece, start: decoded.splitOffset, end: scanned.end },
        ];
      block = decoded.block;
      if (decoded.outage !== undefined) query.result.markPartial('unavailable', decoded.outage);
      else if (!isClipped) this.#keep(this.#decodedKey, block, decoded.isFinal ? undefined : PROVISIONAL_MS);
    } else if (!isClipped) this.#keep(this.#sharedKey, block);
    return this.#use(block, isClipped);
  }

  /** Adds a block to the result. If the range ends within one of its buckets, returns the piece to scan instead. */
  async #use(block: Block, isClipped = false): Promise<Piece[]> {
    const query = this.#query;
    if (isOutside(block, query.recordRange)) return [];
    const { toMs } = query.options.range;
    // The last message before the end of the range may have been dropped for a later one.
    const lacksSamples =
      !isClipped && isThinned(query.selection) && block.minMs < toMs && toMs <= block.maxMs;
    const isBeforeRemoval = block.start < this.#predecessorEnd;
    if (!lacksSamples && (await query.add(block.buckets!, this.partition.topic, isBeforeRemoval))) return [];
    return [{ start: Math.max(block.start, this.#start), end: block.end, isClipped: true }];
  }

  /** Other queries have scanned with other boundaries. The block's bounds also hold for each part of it. */
  #keepTimes(block: Block): void {
    for (const part of subtract(block, this.#find(this.#timesKey, block)))
      this.#keep(this.#timesKey, { ...block, ...part, buckets: undefined, bucketBytes: 0 });
  }

  #find(key: string, offsets: Offsets): Block[] {
    return this.#isCacheValid
      ? this.#query.engine.cache.find(key, offsets, this.partition.logStartOffset, (block) =>
          this.#query.hasChangedSchema(block),
        )
      : [];
  }

  #keep(key: string, block: Block, lifetimeMs?: number): void {
    if (this.#isCacheValid) this.#query.engine.cache.add(key, block, this.#query.startMs, lifetimeMs);
  }

  get #isCacheValid(): boolean {
    return (
      this.#logVersion !== undefined && this.#logVersion === this.#query.engine.logVersionOf(this.partition)
    );
  }
}

function spans({ start, end }: Offsets, offset: number): boolean {
  return start < offset && offset < end;
}

/** Selects blocks that do not overlap and that end at or below `end`. */
function disjoint(blocks: Block[], end: number): Block[] {
  let position = 0;
  return blocks
    .sort((left, right) => left.start - right.start)
    .filter((block) => {
      const fits = block.start >= position && block.end <= end;
      if (fits) position = block.end;
      return fits;
    });
}

function toScanError(cause: Error): never {
  throw new ScanError(cause.message, { cause });
}
