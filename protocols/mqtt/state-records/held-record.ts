// The commands behind an added device's cursors that it has yet to receive; see commands/held-commands.ts.
//
//   key: the subscription chunk HELD_CHUNK
//   value: version = 1; 0; count; per command: topic ID, partition, offset, flags, sends, waits;
//     optionally, the notes: owed topics; declined filters; an oversized command's size, or 0; if it is not 0, log ends;
//     optionally after that, the exemptions: count; per exemption: MQTT topic, stamp, offset, last stamp
//
// Release 0.9.0 ignores the notes and the flag for QoS 0, and drops them with its first write.
// Releases up to 0.8.0 read it as a chunk without subscriptions. It is valid only while the delivery record has a flag,
// which those releases drop with their first write. A command is therefore never sent after they have sent later ones.
import { type LogPosition, openRecord, readList, readPositions, writePositions } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;
const FIELDS = 6;
const EXEMPTION_FIELDS = 4;
const FLAG = { WAS_SENT: 1, UNREPEATABLE: 2, AT_QOS_0: 4 } as const;

export interface HeldCommand extends LogPosition {
  /** The device may have it. */
  readonly wasSent: boolean;
  /** It may have been sent at QoS 0 or 2, so it is dropped instead of being sent again. */
  readonly isUnrepeatable: boolean;
  /** The consecutive clean connections in which it was the oldest unacknowledged command. */
  readonly sends: number;
  /** The connections that have subscribed, and were lost without a filter for it. */
  readonly waits: number;
  /** It was published at QoS 0, so a later connection gets it only behind an older command. */
  readonly isAtQos0?: boolean | undefined;
}

/** The commands on an MQTT topic to which `mqtt.command_lifetime` does not apply; see commands/last-commands.ts. */
export interface Exemption {
  readonly topic: string;
  /** The arrival stamp and the offset of the first one. */
  readonly stamp: number;
  readonly offset: number;
  readonly lastStamp: number;
}

/** The facts about a device's queue that outlast a connection. Empty lists are omitted. */
export interface QueueNotes {
  /** A waiting command on each of these topics has been sent, and a newer one at QoS 0 may still be in the queue. */
  readonly owedTopics?: readonly string[] | undefined;
  /** The prepared filters whose commands the device has not wanted. */
  readonly declinedFilters?: readonly string[] | undefined;
  /** The payload size of a command that was given up, and the log ends at that time. */
  readonly oversized?: { readonly bytes: number; readonly ends: readonly LogPosition[] } | undefined;
  readonly exemptions?: readonly Exemption[] | undefined;
}

export interface HeldRecord {
  readonly held?: readonly HeldCommand[] | undefined;
  readonly notes?: QueueNotes | undefined;
}

export function isEmptyHeldRecord({ held, notes }: HeldRecord): boolean {
  return !held?.length && !notes;
}

export function encodeHeld({ held: commands = [], notes }: HeldRecord): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(0);
  writer.integer(commands.length);
  for (const { topicId, partition, offset, wasSent, isUnrepeatable, sends, waits, isAtQos0 } of commands) {
    writer.topicId(topicId);
    writer.integer(partition);
    writer.integer(offset);
    writer.byte(
      (wasSent ? FLAG.WAS_SENT : 0) |
        (isUnrepeatable ? FLAG.UNREPEATABLE : 0) |
        (isAtQos0 ? FLAG.AT_QOS_0 : 0),
    );
    writer.integer(sends);
    writer.integer(waits);
  }
  if (notes) {
    for (const list of [notes.owedTopics ?? [], notes.declinedFilters ?? []]) {
      writer.integer(list.length);
      for (const item of list) writer.string(item);
    }
    writer.integer(notes.oversized?.bytes ?? 0);
    if (notes.oversized) writePositions(writer, notes.oversized.ends);
    if (notes.exemptions) writer.integer(notes.exemptions.length);
    for (const { topic, stamp, offset, lastStamp } of notes.exemptions ?? []) {
      writer.string(topic);
      for (const value of [stamp, offset, lastStamp]) writer.integer(value);
    }
  }
  return writer.finish();
}

export function decodeHeld(value: Buffer): HeldRecord {
  const { parser } = openRecord(value, VERSION);
  if (parser.integer() > 0) return { held: [] };
  const held = readList(parser, FIELDS, () => {
    const position = { topicId: parser.topicId(), partition: parser.integer(), offset: parser.integer() };
    const flags = parser.byte();
    return {
      ...position,
      wasSent: (flags & FLAG.WAS_SENT) !== 0,
      isUnrepeatable: (flags & FLAG.UNREPEATABLE) !== 0,
      sends: parser.integer(),
      waits: parser.integer(),
      ...((flags & FLAG.AT_QOS_0) !== 0 && { isAtQos0: true }),
    };
  });
  if (parser.remaining === 0) return { held };
  const owedTopics = readList(parser, 1, () => parser.string());
  const declinedFilters = readList(parser, 1, () => parser.string());
  const bytes = parser.integer();
  const notes = {
    ...(owedTopics.length > 0 && { owedTopics }),
    ...(declinedFilters.length > 0 && { declinedFilters }),
    ...(bytes > 0 && { oversized: { bytes, ends: readPositions(parser) } }),
    ...(parser.remaining > 0 && {
      exemptions: readList(parser, EXEMPTION_FIELDS, () => ({
        topic: parser.string(),
        stamp: parser.integer(),
        offset: parser.integer(),
        lastStamp: parser.integer(),
      })),
    }),
  };
  return { held, notes };
}
