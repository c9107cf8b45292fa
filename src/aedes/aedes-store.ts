// The `polylog/aedes` entry point: a persistence and an emitter for aedes. See docs/guides/embedding.md.
import type { MessagingDirectory } from '../../protocols/port/index.ts';
import type { Hub } from '../embedded/public-hub.ts';
import { type AedesBroker, LogPersistence } from './aedes-persistence.ts';
import { AedesStoreError } from './aedes-state.ts';
import { Deliveries } from './deliveries.ts';
import { type EmittedMessage, type EmitterOptions, LogEmitter } from './log-emitter.ts';
import { LogMessages } from './log-messages.ts';
import type { AedesPacket } from './packets.ts';
import { type PublishingBroker, PublishPipeline } from './publish-pipeline.ts';

/** An in-process hub, as returned by `startPolylog`. */
export interface AedesHub {
  readonly hub: Hub;
  readonly messaging: MessagingDirectory;
}

export interface AedesStoreOptions extends EmitterOptions {
  /** The internal topic for the broker's state. Brokers that share a hub need different topics. */
  readonly stateTopic?: string;
}

export interface AedesStore {
  readonly persistence: LogPersistence;
  readonly mq: LogEmitter;
}

const STATE_TOPIC = '__aedes_state';

/** Resolves when the stored state has been loaded. */
export async function openAedesStore(
  polylog: AedesHub,
  options: AedesStoreOptions = {},
): Promise<AedesStore> {
  if (polylog.hub.cluster.multiNode !== undefined)
    throw new Error(
      'aedes cannot run on a cluster member, because it keeps its state in one process; remove [cluster]',
    );
  const { stateTopic = STATE_TOPIC, ...emitterOptions } = options;
  let broker: AedesBroker | undefined;
  const deliveries = new Deliveries();
  const pipeline = new PublishPipeline();
  const logBrokerId = newLogBrokerId(polylog.hub);
  const persistence = await LogPersistence.open(polylog.hub, stateTopic, {
    deliveries,
    pipeline,
    onSetup: (aedes) => {
      broker = aedes;
      if (emitsThrough(aedes, mq)) pipeline.attach(aedes, (packet) => skipsLog(packet, logBrokerId));
    },
  });
  const mq = openEmitter(polylog, emitterOptions, {
    deliveries,
    pipeline,
    logBrokerId,
    brokerOf: () => broker,
  });
  return { persistence, mq };
}

/** State shared by the emitter and the persistence of one broker. */
interface SharedState {
  readonly deliveries: Deliveries;
  readonly pipeline?: PublishPipeline;
  /** The `brokerId` of messages that come from the log. */
  readonly logBrokerId?: string;
  /**
   * Returns the broker that publishes messages read from the log, and so queues them for offline clients. Without a
   * broker, those messages go straight to the emitter's listeners.
   */
  brokerOf(): AedesBroker | undefined;
}

/** Creates an emitter, which can be used without the persistence. */
export function openEmitter(
  { hub, messaging }: AedesHub,
  options: EmitterOptions = {},
  { deliveries, pipeline, logBrokerId, brokerOf }: SharedState = {
    deliveries: new Deliveries(),
    brokerOf: () => undefined,
  },
): LogEmitter {
  const brokerId = logBrokerId ?? newLogBrokerId(hub);
  const messages = new LogMessages({
    hub,
    messaging,
    brokerId,
    onMessage: (packet) => dispatch(packet, brokerOf(), mq),
  });
  const mq: LogEmitter = new LogEmitter(
    {
      messaging,
      deliveries,
      pipeline,
      skipsLog: (message) => skipsLog(message, brokerId),
      markOwnOffset: (topic, partition, offset) => messages.ownOffsets.add(topic, partition, offset),
      close: () => messages.close(),
    },
    options,
  );
  return mq;
}

/**
 * Creates the `brokerId` for messages read from the log. It is unique per start, because their counter restarts at 1.
 */
function newLogBrokerId(hub: Hub): string {
  return `polylog-${hub.random.uuid()}`;
}

function skipsLog({ topic, brokerId }: AedesPacket | EmittedMessage, logBrokerId: string): boolean {
  return topic?.startsWith('$') === true || brokerId === logBrokerId;
}

/** False if the application uses the persistence with another emitter. */
function emitsThrough(broker: AedesBroker, mq: LogEmitter): broker is AedesBroker & PublishingBroker {
  return 'mq' in broker && broker.mq === mq && 'counter' in broker;
}

function dispatch(packet: AedesPacket, broker: AedesBroker | undefined, mq: LogEmitter): Promise<void> {
  return new Promise((resolve, reject) => {
    const done = (error?: Error | null): void => {
      if (error === undefined || error === null) resolve();
      else reject(error);
    };
    if (broker !== undefined) broker.publish(packet, done);
    else if (packet.topic !== undefined) mq.emit(packet as AedesPacket & EmittedMessage, done);
    else reject(new AedesStoreError('invalid', 'the message has no topic'));
  });
}
