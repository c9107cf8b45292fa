// Connects an emitter to the log and, once aedes has set up the persistence, to its broker.
import { setImmediate } from 'node:timers/promises';
import type { Port } from '../embedded/port.ts';
import type { AedesBroker, LogPersistence } from './aedes-persistence.ts';
import type { AedesState } from './aedes-state.ts';
import { Deliveries } from './deliveries.ts';
import { type EmittedMessage, type EmitterOptions, LogEmitter } from './log-emitter.ts';
import { LogMessages, type LogMessagesOptions } from './log-messages.ts';
import { LogOffsets } from './log-offsets.ts';
import type { AedesPacket } from './packets.ts';
import { type AuthorizingBroker, acknowledgeWhenStored } from './publish-acknowledgement.ts';
import { type Done, PublishPipeline } from './publish-pipeline.ts';

export class BrokerLink {
  readonly deliveries = new Deliveries();
  readonly pipeline = new PublishPipeline();
  readonly mq: LogEmitter;
  readonly #source: Pick<LogMessagesOptions, 'port' | 'brokerId' | 'origin'>;
  #messages: LogMessages;
  #offsets: LogOffsets | undefined;
  #broker: AedesBroker | undefined;

  /** @param name distinguishes the records of this emitter from those of others, also after a restart */
  constructor(port: Port, name: string, options: EmitterOptions = {}) {
    const origin = Buffer.from(name);
    // Unique per start, because the counter of messages from the log restarts at 1.
    this.#source = { port, origin, brokerId: `polylog-${port.hub.random.uuid()}` };
    this.mq = new LogEmitter(
      {
        messaging: port.messaging,
        deliveries: this.deliveries,
        pipeline: this.pipeline,
        origin,
        skipsLog: this.#skipsLog,
        close: () => this.#close(),
      },
      options,
    );
    // Without a broker, new records go straight to the emitter's listeners.
    this.#messages = new LogMessages({
      ...this.#source,
      publish: (packet) => completion((done) => this.mq.emit(packet as AedesPacket & EmittedMessage, done)),
    });
  }

  /** Resolves when the records that the broker has missed are queued, so that no live client receives them late. */
  async attach(broker: AedesBroker, state: AedesState, persistence: LogPersistence): Promise<void> {
    if (this.#broker === broker) return;
    this.#broker = broker;
    if (this.#emitsHere(broker)) {
      this.pipeline.attach(broker, this.#skipsLog);
      acknowledgeWhenStored(broker, this.pipeline);
    }
    this.#offsets ??= new LogOffsets(this.#source.port.hub, state);
    this.#messages.close();
    this.#messages = new LogMessages({
      ...this.#source,
      publish: (packet, onStored) => {
        this.pipeline.whenStored(packet, onStored);
        return completion((done) => broker.publish(packet, done));
      },
      resume: { offsets: this.#offsets, store: (packet) => storeForOffline(persistence, packet) },
    });
    await this.#messages.caughtUp;
    await this.#offsets.save();
  }

  readonly #skipsLog = ({ topic, brokerId }: AedesPacket | EmittedMessage): boolean =>
    topic?.startsWith('$') === true || brokerId === this.#source.brokerId;

  /** False if the application uses the persistence with another emitter. */
  #emitsHere(broker: AedesBroker): broker is AedesBroker & AuthorizingBroker {
    return 'mq' in broker && broker.mq === this.mq && 'counter' in broker;
  }

  async #close(): Promise<void> {
    this.#messages.close();
    await this.pipeline.close();
    // The pipeline reports the last stored messages in this turn.
    await setImmediate();
    await this.#offsets?.save();
  }
}

/** The writes of `aedes.publish`, without its listeners and hooks. */
async function storeForOffline(persistence: LogPersistence, packet: AedesPacket): Promise<void> {
  if (packet.retain) await persistence.storeRetained(packet);
  if (!packet.qos) return;
  await persistence.outgoingEnqueueCombi(await persistence.subscriptionsByTopic(packet.topic ?? ''), packet);
}

function completion(start: (done: Done) => void): Promise<void> {
  return new Promise((resolve, reject) => start((error) => (error ? reject(error) : resolve())));
}
