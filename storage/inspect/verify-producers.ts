// Checks that each batch in the producer snapshot exists in the log.
import { join } from 'node:path';
import { PRODUCER_SNAPSHOT_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { type ProducerSnapshot, readProducerSnapshot } from '../producers/snapshot.ts';
import type { Findings } from './findings.ts';
import type { CheckedBatch } from './verify-segment.ts';

interface SnapshotBatch {
  readonly producerId: number;
  readonly epoch: number;
  readonly baseSequence: number;
  readonly endOffset: number;
}

export class ProducerSnapshotCheck {
  readonly #path: string;
  readonly #snapshot: ProducerSnapshot;
  readonly #findings: Findings;
  /** Snapshot batches not yet seen in the log, by base offset. */
  readonly #unmatchedBatches = new Map<number, SnapshotBatch>();

  constructor(path: string, snapshot: ProducerSnapshot, findings: Findings) {
    this.#path = path;
    this.#snapshot = snapshot;
    this.#findings = findings;
    for (const { producerId, epoch, batches } of snapshot.producers) {
      for (const { baseOffset, baseSequence, recordCount } of batches) {
        const batch = { producerId, epoch, baseSequence, endOffset: baseOffset + recordCount };
        this.#unmatchedBatches.set(baseOffset, batch);
      }
    }
  }

  onBatch({ baseOffset, endOffset, producerId, producerEpoch, baseSequence }: CheckedBatch): void {
    const expected = this.#unmatchedBatches.get(baseOffset);
    if (expected === undefined) return;
    this.#unmatchedBatches.delete(baseOffset);
    const matches =
      expected.producerId === producerId &&
      expected.epoch === producerEpoch &&
      expected.baseSequence === baseSequence &&
      expected.endOffset === endOffset;
    if (matches) return;
    const detail = `producer ${expected.producerId}, epoch ${expected.epoch}, sequence ${expected.baseSequence}`;
    this.#report(baseOffset, `the snapshot entry (${detail}) does not match the batch in the log`);
  }

  /** @param hasAllBatches false if compaction or corruption may have removed batches */
  finish(startOffset: number, logEndOffset: number, hasAllBatches: boolean): void {
    if (this.#snapshot.logEndOffset > logEndOffset) {
      const location = { path: this.#path, offset: this.#snapshot.logEndOffset };
      this.#findings.warning('small-file', location, 'the snapshot is past the log end and is ignored');
      return;
    }
    if (!hasAllBatches) return;
    for (const [baseOffset, { producerId }] of this.#unmatchedBatches) {
      if (baseOffset < startOffset) continue;
      this.#report(baseOffset, `the snapshot lists a batch of producer ${producerId} that is not in the log`);
    }
  }

  #report(offset: number, message: string): void {
    this.#findings.error('small-file', { path: this.#path, offset }, message);
  }
}

/** Returns undefined if the snapshot is missing or unreadable. */
export async function checkProducerSnapshot(
  fileSystem: FileSystem,
  directory: string,
  names: readonly string[],
  findings: Findings,
): Promise<ProducerSnapshotCheck | undefined> {
  if (!names.includes(PRODUCER_SNAPSHOT_FILE)) return undefined;
  const path = join(directory, PRODUCER_SNAPSHOT_FILE);
  const snapshot = await readProducerSnapshot(fileSystem, directory);
  if (snapshot !== undefined) return new ProducerSnapshotCheck(path, snapshot, findings);
  // A power failure just after shutdown can cause this.
  findings.warning('small-file', { path }, 'unreadable file; recovery ignores it');
  return undefined;
}
