// Periodically finds the silent devices among those that this node coordinates. README.md has the rules.
import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { ageMs, clockStatus } from '../../../../storage/base/wall-time.ts';
import { allowsFeature } from '../../../cluster/feature-level.ts';
import type {
  AppendRejected,
  Hub,
  MetricSink,
  SilenceSuspension,
  SilentDevices,
  Timer,
} from '../../../port/index.ts';
import type { LastValues } from '../../delivery/last/last-values.ts';
import type { SessionStore } from '../../sessions/persistence/session-store.ts';
import { isUnused } from '../../sessions/state-records/session-records.ts';
import type { Silence, SilenceRecord } from '../../sessions/state-records/silence-record.ts';
import type { Context } from '../added/device-changes.ts';
import type { Devices } from '../devices/devices.ts';
import { limitFinder } from './limits.ts';
import { NewestReadings, type Readings } from './newest-readings.ts';
import { eventJson, nextRecord } from './transitions.ts';
import { CHECK_INTERVAL_MS, UptimeWatch } from './uptime.ts';

const DEVICES_PER_SLICE = 256;
const DEVICES_PER_WRITE = 500;
const NO_READINGS: Readings = { stamps: new Map(), gap: undefined, hasMissed: false, knownAtMonotonicMs: 0 };

type Sessions = Pick<Context['sessions'], 'stores' | 'storeOf' | 'onCoordinationChange'>;
type Changes = Map<string, SilenceRecord | undefined>;

/** The memory of one store. */
interface Watch {
  readonly uptime: UptimeWatch;
  /** The stamp of the newest reading that the previous checks have seen, by device. */
  readonly stamps: Map<string, number>;
}

/** The facts that one check uses for all devices. */
interface Round extends Readings {
  readonly limitOf: (name: string) => number | undefined;
  /** False while a device may have a reading that the check cannot see. */
  readonly isComplete: boolean;
  readonly followsErasure: boolean;
}

export class SilenceCheck {
  /** Why no device becomes silent now. */
  suspension: SilenceSuspension | undefined;
  /** Why the last check could not publish an event. */
  eventProblem: string | undefined;
  readonly #hub: Hub;
  readonly #sessions: Sessions;
  readonly #devices: Devices;
  readonly #lastValues: LastValues;
  readonly #readings: NewestReadings;
  readonly #stopListening: (() => void)[];
  #watches = new WeakMap<SessionStore, Watch>();
  #erasedAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #isRunning = false;
  #isDue = false;
  #isClosed = false;

  constructor(hub: Hub, sessions: Sessions, devices: Devices, lastValues: LastValues) {
    this.#hub = hub;
    this.#sessions = sessions;
    this.#devices = devices;
    this.#lastValues = lastValues;
    this.#readings = new NewestReadings(hub, lastValues);
    this.#stopListening = [
      // The end of a removed device's silence must precede its erasure.
      hub.users.devices.onChange((names) => {
        if (names.some((name) => this.#storedOf(name) !== undefined)) this.wake();
      }),
      hub.erasures.onErased(async () => {
        this.#erasedAtMs = hub.clock.monotonic();
      }),
    ];
    sessions.onCoordinationChange?.(() => this.wake());
    this.wake();
  }

  /** Undefined unless the device is silent, and this node coordinates it. */
  silenceOf(name: string): Silence | undefined {
    return this.#hub.users.devices.added.has(name) ? this.#storedOf(name)?.silence : undefined;
  }

  silent(): SilentDevices {
    let count = 0;
    let newest: SilentDevices['newest'];
    for (const { silences } of this.#sessions.stores())
      for (const [name, { silence }] of silences.devices) {
        if (silence === undefined || !this.#hub.users.devices.added.has(name)) continue;
        count++;
        if (silence.sinceMs > (newest?.sinceMs ?? 0)) newest = { name, sinceMs: silence.sinceMs };
      }
    return { count, newest };
  }

  collect(sink: MetricSink): void {
    sink.add('mqtt_silent_devices', this.silent().count);
    sink.add('mqtt_silence_check_suspended', Number(this.suspension !== undefined));
  }

  /** Starts a check now, or after the current one. Call it after a reload. */
  wake(): void {
    this.#isDue = true;
    if (!this.#isRunning) void this.#run();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  #storedOf(name: string): SilenceRecord | undefined {
    return this.#sessions.storeOf(name)?.silences.devices.get(name);
  }

  /** Without limits, it repeats only until the records are deleted. Never rejects. */
  async #run(): Promise<void> {
    const { clock, settings } = this.#hub;
    this.#isRunning = true;
    this.#timer?.cancel();
    await nextTurn();
    while (this.#isDue && !this.#isClosed) {
      this.#isDue = false;
      if (settings.silenceLimits === undefined && !this.#hasRecords()) this.suspension = undefined;
      else
        await this.check().catch((error: unknown) => {
          this.suspension = 'failed';
          this.#hub.log.error('mqtt-silence-check-failed', { error });
        });
    }
    this.#isRunning = false;
    if (!this.#isClosed && (settings.silenceLimits !== undefined || this.#hasRecords()))
      this.#timer = clock.setTimer(CHECK_INTERVAL_MS, () => this.wake());
    else this.#watches = new WeakMap();
  }

  #hasRecords(): boolean {
    return this.#sessions.stores().some(({ silences }) => silences.uptime ?? silences.devices.size);
  }

  /** @internal Only `#run` calls it, so that checks never overlap. */
  async check(): Promise<void> {
    const { cluster, clock, settings, users } = this.#hub;
    const limits = settings.silenceLimits;
    if (!allowsFeature(cluster, 'device-activity')) {
      this.suspension = 'feature-level';
      return;
    }
    const isReadable = limits !== undefined && this.#lastValues.isEnabled && users.devices.added.size > 0;
    const readings = isReadable ? await this.#readings.read() : NO_READINGS;
    if (this.#isClosed) return;
    const suspension = limits && this.#suspensionOf(readings);
    const round: Round = {
      ...readings,
      limitOf: limitFinder(limits ?? []),
      isComplete: isReadable && suspension === undefined,
      followsErasure: clock.monotonic() - this.#erasedAtMs < 4 * CHECK_INTERVAL_MS,
    };
    const names = Map.groupBy(limits === undefined ? [] : users.devices.added.keys(), (name) =>
      this.#sessions.storeOf(name),
    );
    const eventProblems: string[] = [];
    const failures = await Promise.all(
      this.#sessions.stores().map(async (store) => {
        const watch = this.#watches.getOrInsertComputed(store, () => ({
          uptime: new UptimeWatch(clock, store.silences),
          stamps: new Map(),
        }));
        // Devices cannot report to an unavailable partition, so that time counts as an outage.
        let failure: AppendRejected | undefined;
        if (limits === undefined) failure = await store.silences.writeUptime(undefined);
        else if (readings.gap !== 'unavailable') failure = await watch.uptime.noteRunning();
        const changes = await this.#changesOf(store, watch, names.get(store) ?? [], round);
        return (
          (await this.#store(store, changes)) ?? (await this.#publishEvents(store, eventProblems)) ?? failure
        );
      }),
    );
    const isStored = failures.every((failure) => failure === undefined || failure.refused === 'not-leader');
    this.suspension = suspension ?? (isStored ? undefined : 'storage');
    this.eventProblem = eventProblems[0];
  }

  #suspensionOf({ gap }: Readings): SilenceSuspension | undefined {
    if (!this.#lastValues.isEnabled) return 'no-last-values';
    return gap ?? (clockStatus(this.#hub.clock).state === 'trusted' ? undefined : 'clock');
  }

  async #changesOf(
    store: SessionStore,
    watch: Watch,
    added: readonly string[],
    round: Round,
  ): Promise<Changes> {
    const { clock, arrivals, users, settings } = this.#hub;
    const couldReport = watch.uptime.couldReport();
    const changes: Changes = new Map();
    const nowStamp = arrivals.next();
    let count = 0;
    for (const name of new Set([...added, ...store.silences.devices.keys(), ...watch.stamps.keys()])) {
      if (++count % DEVICES_PER_SLICE === 0) await yieldIfDue('maintenance');
      const stored = store.silences.devices.get(name);
      const addedAtMs = users.devices.added.get(name);
      const limitMs = addedAtMs === undefined ? undefined : round.limitOf(name);
      // A generation is the time of a removal, and earlier stamps belong to the name's previous device.
      const removedAtMs = users.generationOf(name);
      const own = (stamp = 0): number =>
        removedAtMs > 0 && arrivals.timeOf(stamp) < removedAtMs ? 0 : stamp;
      const inLog = own(round.stamps.get(name));
      const recorded = own(stored?.stamp);
      let stamp = Math.max(inLog, recorded, own(watch.stamps.get(name)));
      if (round.isComplete && stored?.silence === undefined && (inLog === 0 || inLog < stamp)) {
        const isErased = round.followsErasure && stamp > recorded;
        // The readings that have left the log can include a later one than any check has seen.
        if (stamp > 0 ? round.hasMissed || isErased : this.#hasConnected(store, name)) stamp = nowStamp;
      }
      if (limitMs === undefined || stamp === 0) watch.stamps.delete(name);
      else watch.stamps.set(name, stamp);
      const stampMs = arrivals.timeOf(stamp);
      const quietMs = Math.min(ageMs(clock, stampMs), ageMs(clock, addedAtMs ?? 0));
      const knownMs = quietMs - (clock.monotonic() - round.knownAtMonotonicMs);
      const seen = {
        limitMs,
        isRemoved: addedAtMs === undefined || recorded < (stored?.stamp ?? 0),
        stamp,
        stampMs,
        isInLog: round.isComplete ? stamp === inLog : stamp > recorded,
        ageMs: quietMs,
        couldReport: round.isComplete && limitMs !== undefined && knownMs >= limitMs && couldReport(limitMs),
      };
      const next = nextRecord(stored, seen, clock.now(), settings.clientEventsTopic !== undefined);
      if (next !== stored) changes.set(name, next);
    }
    return changes;
  }

  #hasConnected({ index }: SessionStore, name: string): boolean {
    const entry = index.get(name);
    if (entry !== undefined) return !isUnused(entry);
    return this.#devices.history.records.get(name)?.lastConnection !== undefined;
  }

  async #store(store: SessionStore, changes: Changes): Promise<AppendRejected | undefined> {
    const entries = [...changes];
    for (let start = 0; start < entries.length && !this.#isClosed; start += DEVICES_PER_WRITE) {
      const failure = await store.silences.write(new Map(entries.slice(start, start + DEVICES_PER_WRITE)));
      if (failure !== undefined) return failure;
    }
    return undefined;
  }

  /**
   * Publishes one event of each device at a time, so that a crash repeats only that one.
   * @param problems receives the failures to publish. The result is a failure to store.
   */
  async #publishEvents(store: SessionStore, problems: string[]): Promise<AppendRejected | undefined> {
    for (let isBlocked = false; !isBlocked && !this.#isClosed;) {
      const waiting = [...store.silences.devices].filter(([, { events }]) => events.length > 0);
      if (waiting.length === 0) break;
      const changes: Changes = new Map();
      await mapConcurrently(waiting, DEVICES_PER_WRITE, async ([name, record]) => {
        const [event, ...events] = record.events;
        const isCancelled = (): boolean => this.#isClosed || this.#sessions.storeOf(name) !== store;
        const json = eventJson(name, event!);
        const failure = await this.#devices.eventTopic.publish(
          { clientId: name, subtopic: '/silence', key: `${name}/silence`, json, needsFlush: true },
          isCancelled,
        );
        if (failure === undefined)
          changes.set(name, record.stamp === 0 && events.length === 0 ? undefined : { ...record, events });
        else if (!isCancelled()) problems.push(failure.message);
      });
      const failure = await this.#store(store, changes);
      if (failure !== undefined) return failure;
      isBlocked = changes.size < waiting.length;
    }
    return undefined;
  }
}
