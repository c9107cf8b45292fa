// Finds the QoS 0 messages that a session can take from its shared blocks in one piece, and keeps the encoded pieces.
// A run ends where the first of those blocks ends, so sessions that start at different offsets soon ask for the same runs.

import { partitionPoint } from '../../../../storage/base/binary-search.ts';
import { encodeRun, type PacketRun } from '../../sessions/live/packet-run.ts';
import type { Version } from '../../wire/packets/publish.ts';
import type { BlockPlace, QueueCursor } from './queue-cursor.ts';
import type { SharedRecord } from './shared-record.ts';

/** The oldest runs are evicted beyond this size. */
const BYTES_MAX = 2 * 1024 * 1024;
/** Approximate memory of a run, apart from its packets. */
const RUN_BYTES = 1024;

/** The records of one partition in a run: from `place.next` up to `end`. */
export interface Span {
  readonly cursor: QueueCursor;
  readonly place: BlockPlace;
  readonly end: number;
}

/**
 * @param cursors all that are being merged, the earliest first
 * @param runPlaceOf returns a cursor's place if its records suit runs
 * @param mustWait whether an undispatched record may precede one with this stamp
 */
export function findSpans(
  cursors: readonly QueueCursor[],
  runPlaceOf: (cursor: QueueCursor) => BlockPlace | undefined,
  mustWait: (stamp: number) => boolean,
): Span[] {
  const places = cursors.map(runPlaceOf);
  let stampMax = Number.POSITIVE_INFINITY;
  let latestStamp = 0;
  for (const [index, place] of places.entries()) {
    const cursor = cursors[index]!;
    const lastStamp = place?.selection.records.at(-1)?.stamp ?? cursor.stamp;
    if (place === undefined || place.block.to < cursor.end) stampMax = Math.min(stampMax, lastStamp);
    latestStamp = Math.max(latestStamp, lastStamp);
  }
  stampMax = Math.min(stampMax, latestStamp);
  if (mustWait(stampMax)) {
    const records = places[0]?.selection.records ?? [];
    const count = partitionPoint(records.length, (index) => {
      const { stamp } = records[index]!;
      return stamp < stampMax && !mustWait(stamp);
    });
    stampMax = records[count - 1]?.stamp ?? 0;
  }
  const spans: Span[] = [];
  for (const [index, place] of places.entries()) {
    if (place === undefined) continue;
    const { records } = place.selection;
    const end = partitionPoint(records.length, (index) => records[index]!.stamp <= stampMax);
    if (end > place.next) spans.push({ cursor: cursors[index]!, place, end });
  }
  return spans.sort((left, right) => left.place.selection.id - right.place.selection.id);
}

export class SharedRuns {
  readonly #runs = new Map<string, PacketRun>();
  #bytes = 0;

  get(spans: readonly Span[], version: Version): PacketRun {
    let key = `${version}`;
    for (const { place, end } of spans) key += ` ${place.selection.id} ${place.next} ${end}`;
    return this.#runs.get(key) ?? this.#add(key, encodeRun(merge(spans), version));
  }

  clear(): void {
    this.#runs.clear();
    this.#bytes = 0;
  }

  #add(key: string, run: PacketRun): PacketRun {
    this.#bytes += RUN_BYTES + run.bytes.length;
    for (const [oldestKey, { bytes }] of this.#runs) {
      if (this.#bytes <= BYTES_MAX) break;
      this.#runs.delete(oldestKey);
      this.#bytes -= RUN_BYTES + bytes.length;
    }
    this.#runs.set(key, run);
    return run;
  }
}

function merge(spans: readonly Span[]): SharedRecord[] {
  const parts = spans.map(({ place, end }) => place.selection.records.slice(place.next, end));
  if (parts.length === 1) return parts[0]!;
  return ([] as SharedRecord[]).concat(...parts).sort((left, right) => left.stamp - right.stamp);
}
