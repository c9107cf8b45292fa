// Writes logs of unknown size in offset order, with the files that a clean stop would leave.
import fs from 'node:fs/promises';
import { basename } from 'node:path';
import { logMetadataFiles } from '../backup/log-cut.ts';
import type { RestoreTarget } from '../backup/restore-target.ts';
import { fileOf } from '../backup/snapshot.ts';
import { assert } from '../base/assert.ts';
import { FlushPacer } from '../base/flush-pacer.ts';
import { StorageError } from '../errors.ts';
import * as names from '../files/file-names.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { encodeJsonFile } from '../files/metadata-file.ts';
import { TopicLayout } from '../files/topic-layout.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { emptyBatches } from '../format/empty-batch.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { inspectBatches } from '../inspect/batches.ts';
import { COMPRESSED_SEGMENT_BYTES_MAX } from '../limits.ts';
import type { LogConfig } from '../log-config.ts';
import type { StateRecord } from '../state/state-table.ts';
import { decompressedView } from '../zstd-files/either-form.ts';
import { IMPORT_LEADER_EPOCH, ImportEncoder, type ImportedBatch, type ImportedRecords } from './batches.ts';
import { compressSegment } from './compress-segment.ts';

const WRITE_BYTES = 1024 * 1024;
/** A short `segment.ms` would otherwise give each batch of a compacted topic its own file. */
const SEGMENT_SPAN_MIN_MS = 24 * 3_600_000;

export type SegmentLimits = Pick<LogConfig, 'segmentBytes' | 'segmentMs' | 'compresses'>;

export const segmentBytesMax = ({ segmentBytes }: SegmentLimits): number =>
  Math.min(segmentBytes, COMPRESSED_SEGMENT_BYTES_MAX);

interface WrittenSegment {
  readonly path: string;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  /** The largest timestamp of the first batch. */
  readonly firstTimestampMs: number;
  maxTimestampMs: number;
  byteSize: number;
}

export class ImportedLogs {
  readonly #target: RestoreTarget;
  readonly #layout = new TopicLayout(names.TOPICS_DIRECTORY);

  constructor(target: RestoreTarget) {
    this.#target = target;
  }

  async addTopic(topic: string, topicId: string): Promise<void> {
    this.#layout.reserve(topic, topicId);
    const content = encodeJsonFile({ formatVersion: FORMAT_VERSION, topicId });
    await this.#target.write(fileOf(`${this.#pathOf(topic)}/${names.TOPIC_FILE}`, content));
  }

  create(topic: string, partition: number, startOffset: number, limits: SegmentLimits): ImportedLog {
    return new ImportedLog(this.#target, `${this.#pathOf(topic)}/${partition}`, startOffset, limits);
  }

  #pathOf(topic: string): string {
    return `${names.TOPICS_DIRECTORY}/${basename(this.#layout.pathOf(topic))}`;
  }
}

/** Empty batches cover the offsets between batches. Calls must not overlap. No file stays open between them. */
export class ImportedLog {
  byteSize = 0;
  /** The size of the finished segments' files. It is below `byteSize` if one is compressed. */
  diskBytes = 0;
  readonly #target: RestoreTarget;
  readonly #directory: string;
  readonly #limits: SegmentLimits;
  readonly #encoder = new ImportEncoder();
  readonly #segments: WrittenSegment[] = [];
  #endOffset: number;
  readonly #pacer = new FlushPacer();
  #pending: Buffer[] = [];
  #pendingBytes = 0;

  constructor(target: RestoreTarget, directory: string, startOffset: number, limits: SegmentLimits) {
    this.#target = target;
    this.#directory = directory;
    this.#endOffset = startOffset;
    this.#limits = limits;
  }

  /** The timestamp by which retention ages the oldest segment, or −1. */
  get oldestSegmentTimestampMs(): number {
    return this.#segments[0]?.maxTimestampMs ?? -1;
  }

  async append(records: ImportedRecords): Promise<void> {
    for (const batch of this.#encoder.records(records)) await this.#add(batch);
  }

  appendState(records: readonly StateRecord[], timestampMs: number): Promise<void> {
    return this.#add(this.#encoder.state(this.#endOffset, records, timestampMs));
  }

  appendMarker(offset: number, timestampMs: number): Promise<void> {
    return this.#add(this.#encoder.marker(offset, timestampMs));
  }

  /** Flushes the log, and writes its metadata. */
  async finish(startOffset: number, endOffset = this.#endOffset): Promise<void> {
    assert(startOffset <= endOffset, 'logStart <= logEnd');
    if (this.#segments.length === 0 && endOffset > this.#endOffset) await this.#roll(-1);
    this.#skipTo(endOffset);
    await this.#finishSegment();
    const position = { leaderEpoch: IMPORT_LEADER_EPOCH, startOffset, endOffset };
    for (const [name, content] of logMetadataFiles(position, this.#segments, undefined))
      await this.#target.write(fileOf(`${this.#directory}/${name}`, content));
  }

  /** Reads the finished log from its files, and yields a cursor on each batch but markers. @throws StorageError corrupt */
  async *read(): AsyncGenerator<BatchCursor> {
    const cursor = new BatchCursor();
    for (const { path, byteSize } of this.#segments) {
      for await (const part of inspectBatches(decompressedView(nodeFileSystem), path, byteSize)) {
        if (part.kind === 'invalid')
          throw new StorageError('corrupt', `${path} is damaged at byte ${part.position}; check the disk`);
        const { bytes, view, at, byteLength } = part;
        cursor.reset({ bytes, view, start: at, end: at + byteLength, nextOffset: this.#endOffset });
        if (cursor.nextBatch() && !cursor.batchIsControl) yield cursor;
      }
    }
  }

  async #add(batch: ImportedBatch): Promise<void> {
    if (this.#needsSegment(batch)) await this.#roll(batch.maxTimestampMs);
    this.#skipTo(batch.baseOffset);
    this.#push(batch.bytes);
    this.#endOffset = batch.endOffset;
    const segment = this.#segments.at(-1)!;
    segment.maxTimestampMs = Math.max(segment.maxTimestampMs, batch.maxTimestampMs);
    if (this.#pendingBytes >= WRITE_BYTES) await this.#write(segment);
  }

  /** Rolls by record time too, so that retention deletes old records about when the source would have. */
  #needsSegment({ bytes, maxTimestampMs }: ImportedBatch): boolean {
    const segment = this.#segments.at(-1);
    return (
      segment === undefined ||
      segment.byteSize + bytes.length > segmentBytesMax(this.#limits) ||
      maxTimestampMs - segment.firstTimestampMs > Math.max(this.#limits.segmentMs, SEGMENT_SPAN_MIN_MS)
    );
  }

  async #roll(firstTimestampMs: number): Promise<void> {
    await this.#finishSegment();
    const [leaderEpoch, baseOffset] = [IMPORT_LEADER_EPOCH, this.#endOffset];
    const name = names.segmentFileName(leaderEpoch, baseOffset);
    const path = await this.#target.write(fileOf(`${this.#directory}/${name}`, ''));
    this.#segments.push({ path, leaderEpoch, baseOffset, firstTimestampMs, maxTimestampMs: -1, byteSize: 0 });
  }

  #skipTo(endOffset: number): void {
    assert(endOffset >= this.#endOffset, 'the offsets of a log ascend');
    for (const bytes of emptyBatches({ offset: this.#endOffset, endOffset }, IMPORT_LEADER_EPOCH))
      this.#push(bytes);
    this.#endOffset = endOffset;
  }

  #push(bytes: Buffer): void {
    this.#pending.push(bytes);
    this.#pendingBytes += bytes.length;
    this.#segments.at(-1)!.byteSize += bytes.length;
    this.byteSize += bytes.length;
  }

  async #finishSegment(): Promise<void> {
    const segment = this.#segments.at(-1);
    if (segment === undefined) return;
    await this.#write(segment);
    const fileBytes = this.#limits.compresses
      ? await compressSegment(segment.path, this.#endOffset)
      : undefined;
    if (fileBytes === undefined) {
      const file = await fs.open(segment.path, 'r+');
      await file.sync().finally(() => file.close());
    }
    this.diskBytes += fileBytes ?? segment.byteSize;
  }

  async #write(segment: WrittenSegment): Promise<void> {
    const file = await fs.open(segment.path, 'a');
    try {
      await fs.appendFile(file, Buffer.concat(this.#pending));
      await this.#pacer.onWritten(file, this.#pendingBytes);
    } finally {
      await file.close();
    }
    this.#pending = [];
    this.#pendingBytes = 0;
  }
}
