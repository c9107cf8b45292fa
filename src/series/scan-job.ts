// The messages between the main thread and a scan thread.

import type { PartitionId } from '../../protocols/mapping/topic-name.ts';
import type { AbortedTransaction, FileSpan, SpanProgress } from '../../protocols/port/index.ts';
import type { TopicValue } from '../features/schemas/decoding/encoded-record.ts';
import type { Block, Offsets } from './block.ts';
import type { MessagePosition, ReadingOptions } from './message-reader.ts';
import type { TimeRange } from './query.ts';

/** A copy of complete batches. */
export interface Batches {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly nextOffset: number;
  readonly aborted: readonly AbortedTransaction[] | undefined;
}

export type DeferredValue = TopicValue & MessagePosition;

/** Determines the MQTT topics of a job's records. */
export interface RecordOrigin {
  /** See `Mapping.routing`. */
  readonly routing: string;
  readonly kafkaTopic: string;
  readonly partition: PartitionId;
}

export interface ScanJob extends ReadingOptions, RecordOrigin {
  /** The thread reads a span itself. It does not know which of the span's transactions were aborted. */
  readonly source:
    | { readonly span: FileSpan }
    | { readonly batches: Batches }
    | { readonly extractPath: string };
  /** The job scans a prefix of these offsets. */
  readonly offsets: Offsets;
  /** Leaves out the records outside this range. */
  readonly recordClip: TimeRange | undefined;
  /** Batches whose records are all at or after this time need no buckets. */
  readonly skipsFromMs: number;
}

export interface ScanReply {
  /** Consecutive blocks from the job's first offset. Empty if the thread could not read a batch. */
  readonly blocks: readonly Block[];
  /** The values that the last block's buckets lack, because only the main thread has schemas and births. */
  readonly encoded: readonly DeferredValue[] | undefined;
  /** Set if an extract was not used. */
  readonly refusal?: 'damaged' | 'unselective' | undefined;
  /** Set for a span. */
  readonly progress: SpanProgress | undefined;
}

/** The largest `contentBytes` of a job. */
export const EXTRACT_CONTENT_BYTES = 16 * 1024 * 1024;

/** Adds records to the extract that the thread is building. */
export interface ExtractJob extends RecordOrigin {
  readonly source: { readonly batches: Batches };
  /** The extract ends with these offsets, or earlier if it is full. */
  readonly extract: Offsets & { readonly segmentKey: string };
  /** The first offset to add. Unless it starts the extract, the previous job must have ended here. */
  readonly offset: number;
  /** Whether missing offsets are expected. Otherwise they are damage, which a repair may undo. */
  readonly isCompacted: boolean;
  /** The uncompressed size at which the extract is full. */
  readonly contentBytes: number;
}

/** A finished extract is returned as the content of its file. */
export type ExtractReply = 'open' | 'has-gaps' | Uint8Array;
