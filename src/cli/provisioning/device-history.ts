// The passwords that have left a device file, and the lockouts after which they must not return by accident.
import * as z from 'zod';
import type { DeviceRow } from './device-file.ts';

export const historyEventSchema = z.object({
  at: z.iso.datetime(),
  /** `revoked` is a replacement that ended every earlier password at once. `added` gives a used name to a new device. */
  event: z.enum(['replaced', 'revoked', 'removed', 'unblocked', 'added', 'readmitted', 'assigned']),
  username: z.string(),
  /** On an `assigned` event. Null means none. */
  customer: z.string().nullable().optional(),
  password: z.string().optional(),
  /** The device had not logged in with this password, so it probably holds the one before. */
  unused: z.boolean().optional(),
  /** When the device's old password ends. A `replaced` event without a password only changes this. */
  until: z.iso.datetime().optional(),
  /** `at` is from the hub's clock, so a later removal in the hub is another one. */
  hubTime: z.boolean().optional(),
  /** On a `replaced` event without a password: the name's first password in this file was generated at this time. */
  isFirst: z.boolean().optional(),
  /** The deleted row of a removed device. */
  row: z.record(z.string(), z.unknown()).optional(),
});

export type HistoryEvent = z.output<typeof historyEventSchema>;
export type NewEvent = Omit<HistoryEvent, 'at'> & { readonly at?: string };
export type EarlierPassword = HistoryEvent & { readonly password: string };

const LOCKOUTS: readonly string[] = ['revoked', 'removed', 'added'];
const PASSWORD_CHANGES: readonly string[] = ['replaced', 'revoked'];

/** The time of a lockout that was noticed only later. `readmit --since` must not take it for a recent one. */
export const UNKNOWN_TIME = new Date(0).toISOString();

/** A later year has more than four digits, which the schema refuses. */
const UNTIL_MS_MAX = Date.UTC(9999, 11, 31);

export function deadlineEvent(username: string, untilMs: number | undefined): NewEvent {
  return {
    event: 'replaced',
    username,
    ...(untilMs !== undefined && { until: new Date(Math.min(untilMs, UNTIL_MS_MAX)).toISOString() }),
  };
}

/** Dates a new row's password after the hub's deletion of an earlier user, even if the clocks differ. */
export function additionEvents(history: DeviceHistory, username: string, deletedAtMs?: number): NewEvent[] {
  const at = new Date(Math.max(Date.now(), (deletedAtMs ?? 0) + 1)).toISOString();
  if (history.has(username)) return [{ at, event: 'added', username }];
  // `added` would keep `passwd --use-listed` from setting the password of a user that has become a device.
  return deletedAtMs === undefined ? [] : [{ at, event: 'replaced', username, isFirst: true }];
}

export function removalEvent(row: DeviceRow): NewEvent {
  // The empty cell keeps the column's position.
  return { event: 'removed', username: row.username, password: row.password, row: { ...row, password: '' } };
}

export class DeviceHistory {
  readonly #events = new Map<string, HistoryEvent[]>();

  constructor(events: Iterable<HistoryEvent>) {
    this.add(events);
  }

  add(events: Iterable<HistoryEvent>): void {
    for (const event of events) {
      // An assignment changes no password.
      if (event.event === 'assigned') continue;
      if (!this.#events.has(event.username)) this.#events.set(event.username, []);
      this.#events.get(event.username)!.push(event);
    }
  }

  has(name: string): boolean {
    return this.#events.has(name);
  }

  lastOf(name: string): HistoryEvent | undefined {
    return this.#of(name).findLast(({ event, password }) => event !== 'replaced' || password !== undefined);
  }

  /** The deadline of the device's last password change. */
  deadlineMsOf(name: string): number | undefined {
    const until = this.#of(name).findLast(({ event }) => PASSWORD_CHANGES.includes(event))?.until;
    return until === undefined ? undefined : Date.parse(until);
  }

  /** When the password was generated, or last readmitted. Undefined if that is not recorded. */
  issuedAtMs(name: string, password: string): number | undefined {
    const events = this.#of(name);
    const end = password === '' ? -1 : events.findIndex((event) => event.password === password);
    const issue = events.findLast(({ event, password: other, isFirst }, index) => {
      if (event === 'readmitted') return other === password;
      const isIssue = isFirst || event === 'added' || event === 'revoked' || (event === 'replaced' && other);
      return isIssue && (end < 0 || index < end);
    });
    return issue && Date.parse(issue.at);
  }

  /** The time of the name's last removal, even if it has been put to use again. */
  lastRemovalMs(name: string): number | undefined {
    const removal = this.#of(name).findLast(({ event }) => event === 'removed');
    return removal && Date.parse(removal.at);
  }

  /** Whether the name has passed from a removed device to another. */
  isReused(name: string): boolean {
    return this.#of(name).some(({ event }) => event === 'added');
  }

  /** Whether the hub's removal at this time is recorded, or has been undone since, as in a restored hub. */
  knowsRemoval(name: string, removedAtMs: number): boolean {
    const last = this.#lastChangeOfUse(name);
    if (last?.event === 'removed') return !last.hubTime || Date.parse(last.at) >= removedAtMs;
    return last !== undefined && Date.parse(last.at) > removedAtMs;
  }

  /** The time fields for the hub's removal. A restored hub's time can precede the device that the name has now. */
  timeOfRemoval(name: string, removedAtMs: number): Pick<HistoryEvent, 'at' | 'hubTime'> {
    const earlierMs = Date.parse(this.#lastChangeOfUse(name)?.at ?? UNKNOWN_TIME);
    return { at: new Date(Math.max(removedAtMs, earlierMs)).toISOString(), hubTime: true };
  }

  /** The device's removal, unless its name has been put to use again. */
  removalOf(name: string): HistoryEvent | undefined {
    const last = this.#lastChangeOfUse(name);
    return last?.event === 'removed' ? last : undefined;
  }

  removals(): HistoryEvent[] {
    return [...this.#events.keys()].flatMap((name) => this.removalOf(name) ?? []);
  }

  /** The barred passwords of removed devices whose names have been unblocked since, oldest first. */
  formerPasswords(): Map<string, string[]> {
    const former = new Map<string, string[]>();
    for (const [name, events] of this.#events) {
      const index = events.findLastIndex(({ event }) => event === 'removed');
      if (index < 0 || this.removalOf(name) !== undefined) continue;
      const isUndone = events
        .slice(index)
        .some(({ event, password }) => event === 'readmitted' && password === events[index]!.password);
      if (isUndone) continue;
      const passwords = events.slice(0, index + 1).flatMap(({ password }) => password || []);
      former.set(
        name,
        passwords.filter((each) => this.barredAtMs(name, each) !== undefined),
      );
    }
    return former;
  }

  /** The time of the last removal without a known password, for each name that has been unblocked since. */
  formerUnlistedDevices(): Map<string, number> {
    const former = new Map<string, number>();
    for (const [name, events] of this.#events) {
      const removal = events.findLast(({ event, row, hubTime }) => event === 'removed' && hubTime && !row);
      if (removal && !this.removalOf(name)) former.set(name, Date.parse(removal.at));
    }
    return former;
  }

  /** The row that the last removal deleted, and whether its password was unused. An older row is another device's. */
  deletedRow(name: string): { readonly row: DeviceRow; readonly unused: boolean } | undefined {
    const removal = this.#of(name).findLast(({ event }) => event === 'removed');
    const { row, password = '', unused = false } = removal ?? {};
    return row && { row: { ...(row as DeviceRow), username: name, password }, unused };
  }

  /** The devices that were removed, or whose passwords were revoked, from this time on. */
  lockedOutSince(timeMs: number): string[] {
    const isRecent = ({ event, at }: HistoryEvent) =>
      (event === 'removed' || event === 'revoked') && Date.parse(at) >= timeMs;
    return [...this.#events].flatMap(([name, events]) => (events.some(isRecent) ? name : []));
  }

  /** The distinct passwords that preceded this one, oldest first. */
  passwordsBefore(name: string, password: string): EarlierPassword[] {
    const earlier = new Map<string, EarlierPassword>();
    for (const event of this.#of(name)) {
      if (event.password === password) break;
      if (event.password && !earlier.has(event.password))
        earlier.set(event.password, event as EarlierPassword);
    }
    return [...earlier.values()];
  }

  /** Like {@link passwordsBefore}, but without those of any device that had the name before. */
  ownPasswordsBefore(name: string, rowPassword: string): EarlierPassword[] {
    const events = this.#of(name);
    const start = events.findLastIndex(({ event }) => event === 'added');
    return this.passwordsBefore(name, rowPassword).filter((event) => events.indexOf(event) > start);
  }

  /**
   * The time of the earliest lockout that still bars this password. A lockout bars every earlier password too, because a
   * factory reset can bring one back. A readmission lifts it for the admitted password, and wholly if that was its own.
   */
  barredAtMs(name: string, password: string): number | undefined {
    const events = this.#of(name);
    // Devices with certificates all have the empty password, so an earlier one's removal does not count.
    const first = password === '' ? events.findLastIndex(({ event }) => event === 'added') : -1;
    const start = events.findIndex((event, index) => index > first && event.password === password);
    const isLifted = (lockout: HistoryEvent, index: number) =>
      events
        .slice(index)
        .some(
          (later) => later.event === 'readmitted' && [password, lockout.password].includes(later.password),
        );
    const lockout = events.find(
      (event, index) =>
        start >= 0 && index >= start && LOCKOUTS.includes(event.event) && !isLifted(event, index),
    );
    return lockout && Date.parse(lockout.at);
  }

  #lastChangeOfUse(name: string): HistoryEvent | undefined {
    return this.#of(name).findLast(({ event }) => !PASSWORD_CHANGES.includes(event));
  }

  #of(name: string): readonly HistoryEvent[] {
    return this.#events.get(name) ?? [];
  }
}
