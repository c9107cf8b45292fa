// Shared group records in `__mqtt_sessions`. A key is `g` or `h`, followed by the group's key (group-key.ts).
//
//   g: version = 2; cursor overrides and epoch starts; positions of unacknowledged messages; client IDs of persistent members
//   h: base cursors, in the format of delivery-record.ts
//
// Version 1 lists every cursor in `g`, and its earliest form has no unacknowledged messages.
import type { AppendRejected } from '../../../port/index.ts';
import type { StoredCursors } from './delivery-record.ts';
import { decodeCursors } from './delivery-record.ts';
import { isEpochStart } from './epoch-starts.ts';
import type { LogPosition } from './log-positions.ts';
import { decodePositions, encodePositions, mergePositions, openRecord } from './log-positions.ts';
import type { RecordParser } from './record-bytes.ts';
import { RecordUnreadable, RecordWriter } from './record-bytes.ts';

const VERSION = 2;

/** The values of a group's `g` and `h` records. */
export interface GroupValues {
  readonly group: Buffer | undefined;
  readonly cursors: Buffer | undefined;
}

export interface GroupChanges {
  readonly group: Buffer | null;
  readonly cursors?: Buffer | null | undefined;
}

export interface GroupRecord {
  readonly overrides: readonly LogPosition[];
  readonly epochStarts?: readonly LogPosition[];
  readonly unacknowledged: readonly LogPosition[];
  readonly memberIds: ReadonlySet<string>;
}

interface StoredGroup extends GroupRecord {
  readonly epochStarts: readonly LogPosition[];
  /** The base merged with the overrides. */
  readonly cursors: readonly LogPosition[];
  readonly base: StoredCursors | undefined;
}

export function encodeGroup({ overrides, epochStarts = [], unacknowledged, memberIds }: GroupRecord): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.bytes(encodePositions([...overrides, ...epochStarts]));
  writer.bytes(encodePositions(unacknowledged));
  writer.integer(memberIds.size);
  for (const clientId of memberIds) writer.string(clientId);
  return writer.finish();
}

/** @param cursors the value of the `h` record, if any. */
export function decodeGroup(value: Buffer, cursors: Buffer | undefined): StoredGroup {
  const group = readGroup(value);
  const base = cursors === undefined ? undefined : decodeCursors(cursors);
  const epochStarts = group.overrides.filter(isEpochStart);
  const overrides = group.overrides.filter((position) => !isEpochStart(position));
  return {
    ...group,
    overrides,
    epochStarts,
    base,
    cursors: mergePositions(base?.positions ?? [], overrides),
  };
}

function readGroup(value: Buffer): GroupRecord {
  const { version, parser } = openRecord(value, VERSION);
  const overrides = decodePositions(parser.bytes());
  if (version > 1)
    return { overrides, unacknowledged: decodePositions(parser.bytes()), memberIds: readMembers(parser) };
  try {
    return { overrides, unacknowledged: decodePositions(parser.bytes()), memberIds: readMembers(parser) };
  } catch (error) {
    if (!(error instanceof RecordUnreadable)) throw error;
  }
  const { parser: legacyParser } = openRecord(value, VERSION);
  legacyParser.bytes();
  return { overrides, unacknowledged: [], memberIds: readMembers(legacyParser) };
}

function readMembers(parser: RecordParser): Set<string> {
  const memberIds = new Set<string>();
  for (let remaining = parser.count(1); remaining > 0; remaining--) memberIds.add(parser.string());
  if (parser.remaining > 0) throw new RecordUnreadable('Shared group record has trailing bytes');
  return memberIds;
}

/** Storage for group records; see sessions/persistence/session-store.ts. */
export interface GroupRecords {
  /** Returns the records loaded at startup. Later calls return nothing. */
  take(): Iterable<readonly [filter: string, values: GroupValues]>;
  /** `null` deletes a record and `undefined` leaves it unchanged. Never rejects. */
  write(filter: string, changes: GroupChanges): Promise<undefined | AppendRejected>;
}
