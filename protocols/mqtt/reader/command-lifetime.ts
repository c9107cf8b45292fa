// `mqtt.command_lifetime`: expires the commands that were too old when their added device connected.
import { messageAgeMs, messageTimeMs } from '../../../storage/base/wall-time.ts';
import { deviceTopicsOf } from '../../mapping/device-topics.ts';
import type { Hub, Principal } from '../../port/index.ts';
import type { MqttOptions } from '../options.ts';
import type { MessageView } from '../records/message-view.ts';
import { isAddedDevice } from '../session/added-device.ts';

interface WaitingRecord {
  readonly message: MessageView;
  readonly stamp: number;
  readonly offset: number;
  readonly isReplay?: boolean;
}

type SparedRecord = Pick<WaitingRecord, 'stamp' | 'offset'>;

/** By connected session. */
const lifetimes = new WeakMap<object, CommandLifetime>();

/** Measures ages from the moment of its creation, so a connection keeps the commands that it was in time for. */
export class CommandLifetime {
  readonly #hub: Hub;
  readonly #lifetimeMs: number;
  readonly #checkedAtMs: number;
  readonly #checkedAtMonotonicMs: number;
  #spared: ReadonlyMap<string, SparedRecord> | undefined;

  constructor(hub: Hub, lifetimeMs: number) {
    this.#hub = hub;
    this.#lifetimeMs = lifetimeMs;
    this.#checkedAtMs = hub.clock.now();
    this.#checkedAtMonotonicMs = hub.clock.monotonic();
  }

  /** Exempts one command for each MQTT topic; see commands/last-commands.ts. */
  spare(commands: ReadonlyMap<string, SparedRecord>): void {
    if (commands.size > 0) this.#spared = commands;
  }

  spares({ message, stamp, offset }: WaitingRecord): boolean {
    const spared = this.#spared?.get(message.topicName);
    return spared?.offset === offset && spared.stamp === stamp;
  }

  /** A command at QoS 0 is exempt, because it waits only behind an older one, and shares its fate. */
  hasEnded(record: WaitingRecord): boolean {
    return record.message.qos > 0 && this.hasEndedAtAnyQos(record) && !this.spares(record);
  }

  hasEndedAtAnyQos(record: WaitingRecord): boolean {
    const { message } = record;
    if (message.retain || message.remainingMs !== Number.POSITIVE_INFINITY || record.isReplay) return false;
    return this.isExceededBy(record) && deviceTopicsOf(this.#hub.settings).isCommand(message.topicName);
  }

  /** Compares only the record's age. */
  isExceededBy(record: WaitingRecord): boolean {
    const { clock, arrivals } = this.#hub;
    // A producer chooses the timestamp, so a record without an arrival stamp has no known age.
    if (record.stamp === 0) return false;
    const arrivedAtMs = arrivals.timeOf(record.stamp);
    // If the clock is set during the connection, one of these is too large: the first after a step back, and the second
    // after a step forward.
    const ageMs = Math.min(
      messageTimeMs(clock, this.#checkedAtMs) - messageTimeMs(clock, arrivedAtMs),
      messageAgeMs(clock, arrivedAtMs) - (clock.monotonic() - this.#checkedAtMonotonicMs),
    );
    return ageMs >= this.#lifetimeMs;
  }
}

/** The lifetime for a connection that begins now. Undefined if none applies. */
export function lifetimeFor(
  hub: Hub,
  { commandLifetimeMs }: Pick<MqttOptions, 'commandLifetimeMs'>,
  clientId: string,
  user: Principal | undefined,
): CommandLifetime | undefined {
  return commandLifetimeMs > 0 && isAddedDevice(hub, clientId, user)
    ? new CommandLifetime(hub, commandLifetimeMs)
    : undefined;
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
