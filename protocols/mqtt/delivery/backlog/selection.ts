// The records of a shared block that some sessions all receive.
import { fitsRun, lengthInRun } from '../../sessions/live/packet-run.ts';
import type { Session } from '../../sessions/live/session.ts';
import { findDelivery } from '../../sessions/subscriptions/deliveries.ts';
import type { Recipients, SharedRecord } from './shared-record.ts';

let selectionCount = 0;

export class Selection {
  readonly id = ++selectionCount;
  /** In the order of their offsets. */
  readonly records: SharedRecord[] = [];
  /** Upper bounds on the size of their QoS 0 packets: in total, and for one. */
  totalBytes = 0;
  packetBytesMax = 0;
  readonly #groups: Recipients[];
  #topics: ReadonlySet<string> | undefined;
  #fitsRuns = true;
  #hasRetained = false;
  #hasQos = false;

  /** @param groups every list of recipients that a record will have */
  constructor(groups: Recipients[]) {
    this.#groups = groups;
  }

  static union(parts: readonly Selection[]): Selection {
    const union = new Selection(parts.flatMap((part) => part.#groups));
    const records = ([] as SharedRecord[]).concat(...parts.map((part) => part.records));
    for (const record of records.sort((left, right) => left.offset - right.offset)) union.add(record);
    return union;
  }

  add(record: SharedRecord): void {
    const { message, stamp } = record;
    const bytes = lengthInRun(message, 5);
    this.totalBytes += bytes;
    this.packetBytesMax = Math.max(this.packetBytesMax, bytes);
    // A run is merged by stamps alone.
    this.#fitsRuns &&= stamp >= (this.records.at(-1)?.stamp ?? 1) && fitsRun(message);
    this.#hasRetained ||= message.retain;
    this.#hasQos ||= message.qos > 0;
    this.records.push(record);
  }

  /** Whether the session may read every record now, and gets each as the packet that a run has for it. */
  suitsRunsOf(session: Session, isAccessEnforced: boolean): boolean {
    if (!this.#fitsRuns || this.packetBytesMax > session.packetBytesMax) return false;
    for (const recipients of this.#groups) {
      const { qos, retainAsPublished, identifiers, noLocalOverride } = findDelivery(recipients, session)!;
      if ((qos > 0 && this.#hasQos) || (retainAsPublished && this.#hasRetained)) return false;
      if (identifiers.length > 0 || noLocalOverride !== undefined) return false;
    }
    const { commands } = session;
    if (!isAccessEnforced && commands === undefined) return true;
    // A device's own messages do not wait for it as commands.
    if (commands && this.records.some(({ message }) => message.isFrom(session.clientIdBytes))) return false;
    this.#topics ??= new Set(this.records.map(({ topic }) => topic));
    for (const topic of this.#topics) {
      if (!session.mayRead(topic, this.records[0]!.source.topic)) return false;
      if (commands?.allowsRuns(topic, this.#hasQos) === false) return false;
    }
    return true;
  }

  clear(): void {
    this.records.length = this.#groups.length = 0;
    this.#topics = undefined;
  }
}
