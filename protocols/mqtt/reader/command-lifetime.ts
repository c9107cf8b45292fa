// `mqtt.command_lifetime`: expires the commands that were too old when their added device connected.
import { messageAgeMs, messageTimeMs } from '../../../storage/base/wall-time.ts';
import { deviceTopicsOf } from '../../mapping/device-topics.ts';
import type { Hub, Principal } from '../../port/index.ts';
import type { MqttOptions } from '../options.ts';
import type { MessageView } from '../records/message-view.ts';
import { isAddedDevice } from '../session/added-device.ts';
import type { Exemption } from '../state-records/held-record.ts';

interface WaitingRecord {
  readonly message: MessageView;
  readonly stamp: number;
  readonly offset: number;
  readonly isReplay?: boolean;
}

/** Bounds the topics of a session's exemptions. */
const EXEMPT_CHARACTERS_MAX = 65_536;

/** By connected session. */
const lifetimes = new WeakMap<object, CommandLifetime>();

/** Measures ages from the moment of its creation, so a connection keeps the commands that it was in time for. */
export class CommandLifetime {
  readonly #hub: Hub;
  readonly #lifetimeMs: number;
  readonly #checkedAtMs: number;
  readonly #checkedAtMonotonicMs: number;
  readonly #cutoffStamp: number;
  /** By MQTT topic; see commands/last-commands.ts. */
  #exemptions: Map<string, Exemption> | undefined;
  #exemptCharacters = 0;
  #needsStoring = false;

  constructor(hub: Hub, lifetimeMs: number) {
    this.#hub = hub;
    this.#lifetimeMs = lifetimeMs;
    this.#checkedAtMs = hub.clock.now();
    this.#checkedAtMonotonicMs = hub.clock.monotonic();
    this.#cutoffStamp = hub.commandCutoff.stamp;
  }

  restore(exemptions: readonly Exemption[] = []): void {
    for (const exemption of exemptions) this.#add(exemption);
  }

  /** @param hasUnfinished whether any message has yet to be sent or acknowledged */
  toStored(hasUnfinished: boolean): Exemption[] | undefined {
    this.#needsStoring &&= hasUnfinished;
    return this.#needsStoring ? [...this.#exemptions!.values()] : undefined;
  }

  /** Exempts the commands on the record's topic that have arrived so far, starting with the record. */
  exemptFrom({ message: { topicName: topic }, stamp, offset }: WaitingRecord): void {
    const { arrivals } = this.#hub;
    arrivals.advance();
    this.#add({ topic, stamp, offset, lastStamp: Math.max(stamp, arrivals.latest) });
  }

  /** Call before a message is sent. It covers the recent commands, which commands/last-commands.ts does not read. */
  noteDue(record: WaitingRecord): void {
    const { message } = record;
    if (message.qos === 0 || record.isReplay || record.stamp === 0 || !hasOwnLifetime(message)) return;
    if (this.isExceededBy(record) || this.#ageMsOf(record) < 0 || !this.#isCommand(message)) return;
    if (!this.isExempt(record)) this.exemptFrom(record);
  }

  isExempt({ message, stamp, offset }: WaitingRecord): boolean {
    const first = this.#exemptions?.get(message.topicName);
    if (first === undefined || stamp > first.lastStamp) return false;
    return stamp === first.stamp ? offset >= first.offset : stamp > first.stamp;
  }

  /** Whether only an exemption keeps the command from expiring. */
  spares(record: WaitingRecord): boolean {
    return record.message.qos > 0 && this.isExempt(record) && this.#isOverdue(record);
  }

  /** A command at QoS 0 is exempt, because it waits only behind an older one, and shares its fate. */
  hasEnded(record: WaitingRecord): boolean {
    return record.message.qos > 0 && this.hasEndedAtAnyQos(record);
  }

  hasEndedAtAnyQos(record: WaitingRecord): boolean {
    return this.#isOverdue(record) && !this.isExempt(record);
  }

  /** Considers only the record's arrival. */
  isExceededBy(record: WaitingRecord): boolean {
    // A producer chooses the timestamp, so a record without an arrival stamp has no known age.
    if (record.stamp === 0) return false;
    return record.stamp <= this.#cutoffStamp || this.#ageMsOf(record) >= this.#lifetimeMs;
  }

  #isOverdue(record: WaitingRecord): boolean {
    const { message } = record;
    if (hasOwnLifetime(message) || record.isReplay) return false;
    return this.isExceededBy(record) && this.#isCommand(message);
  }

  #isCommand({ topicName }: MessageView): boolean {
    return deviceTopicsOf(this.#hub.settings).isCommand(topicName);
  }

  #add(exemption: Exemption): void {
    const { topic } = exemption;
    this.#exemptions ??= new Map();
    if (!this.#exemptions.has(topic)) {
      if (this.#exemptCharacters + topic.length > EXEMPT_CHARACTERS_MAX) return;
      this.#exemptCharacters += topic.length;
    }
    this.#exemptions.set(topic, exemption);
    this.#needsStoring = true;
  }

  #ageMsOf(record: WaitingRecord): number {
    const { clock, arrivals } = this.#hub;
    const arrivedAtMs = arrivals.timeOf(record.stamp);
    // If the clock is set during the connection, one of these is too large: the first after a step back, and the second
    // after a step forward.
    return Math.min(
      messageTimeMs(clock, this.#checkedAtMs) - messageTimeMs(clock, arrivedAtMs),
      messageAgeMs(clock, arrivedAtMs) - (clock.monotonic() - this.#checkedAtMonotonicMs),
    );
  }
}

export function hasOwnLifetime({ retain, remainingMs }: MessageView): boolean {
  return retain || remainingMs !== Number.POSITIVE_INFINITY;
}

/** The lifetime for a connection that begins now. Undefined if none applies. */
export function lifetimeFor(
  hub: Hub,
  { commandLifetimeMs }: Pick<MqttOptions, 'commandLifetimeMs'>,
  clientId: string,
  user: Principal | undefined,
): CommandLifetime | undefined {
  if (commandLifetimeMs === 0 && hub.commandCutoff.stamp === 0) return undefined;
  if (!isAddedDevice(hub, clientId, user)) return undefined;
  return new CommandLifetime(hub, commandLifetimeMs || Number.POSITIVE_INFINITY);
}

/** Call before the session is restored. */
export function setLifetime(session: object, lifetime: CommandLifetime | undefined): void {
  if (lifetime !== undefined) lifetimes.set(session, lifetime);
}

export function lifetimeOf(session: object): CommandLifetime | undefined {
  return lifetimes.get(session);
}

/** @param subscriber a connected session, or the view of a stored one, which carries its own lifetime */
export function isOutlived(
  subscriber: object & { readonly lifetime?: CommandLifetime | undefined },
  record: WaitingRecord,
): boolean {
  return (subscriber.lifetime ?? lifetimeOf(subscriber))?.hasEnded(record) === true;
}
