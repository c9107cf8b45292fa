// Writes logs whose segments arrive in pieces and in any order, with the files that a clean stop would leave.
import fs from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import { NOTHING_COMPACTED } from '../compaction/checkpoint.ts';
import * as names from '../files/file-names.ts';
import { encodeJsonFile } from '../files/metadata-file.ts';
import { TopicLayout } from '../files/topic-layout.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { logMetadataFiles } from './log-cut.ts';
import type { LogPosition } from './log-slices.ts';
import type { RestoreTarget } from './restore-target.ts';
import { fileOf } from './snapshot.ts';

export interface RestoredLog extends Omit<LogPosition, 'epochs' | 'byteSize' | 'compacts'> {
  /** Whether offsets may be missing between its batches. */
  readonly hasGaps: boolean;
}

export interface RestoredSegment {
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  readonly byteSize: number;
  readonly appendedAtMs: number;
}

export class RestoredLogs {
  /** The directories of the logs that have segments. */
  readonly directories = new Set<string>();
  readonly #target: RestoreTarget;
  readonly #layout = new TopicLayout(names.TOPICS_DIRECTORY);
  readonly #unfinished = new Map<
    number,
    { path: string; readonly pacer: FlushPacer; missingBytes: number; appendedAtMs: number }
  >();

  constructor(target: RestoreTarget) {
    this.#target = target;
  }

  /** The path of a segment that has not received exactly its size. */
  get incomplete(): string | undefined {
    return this.#unfinished.values().next().value?.path;
  }

  /** @param segments in offset order, by the IDs that {@link write} takes */
  async add(log: RestoredLog, segments: ReadonlyMap<number, RestoredSegment>): Promise<void> {
    const { topic, topicId, partition, producers } = log;
    const isNewTopic = !this.#layout.has(topic);
    this.#layout.reserve(topic, topicId);
    const topicPath = `${names.TOPICS_DIRECTORY}/${basename(this.#layout.pathOf(topic))}`;
    if (isNewTopic) {
      const content = encodeJsonFile({ formatVersion: FORMAT_VERSION, topicId });
      await this.#target.write(fileOf(`${topicPath}/${names.TOPIC_FILE}`, content));
    }
    const snapshot = producers && { ...producers, bytes: Buffer.from(producers.base64, 'base64') };
    const files = logMetadataFiles(log, [...segments.values()], snapshot);
    // The segments may hold records that the hub had already compacted away, so compaction must start again.
    if (log.hasGaps) files.set(names.COMPACTION_CHECKPOINT_FILE, encodeJsonFile(NOTHING_COMPACTED));
    const directory = `${topicPath}/${partition}`;
    let written = '';
    for (const [name, content] of files)
      written = await this.#target.write(fileOf(`${directory}/${name}`, content));
    for (const [id, { leaderEpoch, baseOffset, byteSize, appendedAtMs }] of segments) {
      const path = `${dirname(written)}/${names.segmentFileName(leaderEpoch, baseOffset)}`;
      await fs.writeFile(path, '', { flag: 'wx' });
      this.#unfinished.set(id, { path, missingBytes: byteSize, appendedAtMs, pacer: new FlushPacer() });
      this.directories.add(dirname(written));
    }
  }

  /** Leaves zeros in place of the pieces that have not arrived. The hub treats them as damaged records. */
  async abandon(id: number, byteSize: number): Promise<void> {
    const segment = this.#unfinished.get(id);
    if (segment === undefined) return;
    await fs.truncate(segment.path, byteSize);
    segment.missingBytes = 0;
    await this.write(id, 0, Buffer.alloc(0));
  }

  /** Flushes the segment after its last piece. Calls may overlap. */
  async write(id: number, position: number, content: Buffer): Promise<void> {
    const segment = this.#unfinished.get(id);
    if (segment === undefined) return;
    await using file = await fs.open(segment.path, 'r+');
    for (let at = 0; at < content.length;)
      at += (await file.write(content, at, content.length - at, position + at)).bytesWritten;
    await segment.pacer.onWritten(file, content.length);
    segment.missingBytes -= content.length;
    if (segment.missingBytes !== 0) return;
    // Retention takes a segment's age from its modification time until it is indexed.
    await file.utimes(new Date(segment.appendedAtMs), new Date(segment.appendedAtMs));
    await file.sync();
    this.#unfinished.delete(id);
  }
}
