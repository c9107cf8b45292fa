// `polylog/aedes`: what an aedes application gives its broker instead of its own persistence and emitter. See README.md.
import type { Hub, MessagingDirectory } from '../../protocols/port/index.ts';
import { type AedesBroker, LogPersistence } from './aedes-persistence.ts';
import { AedesStoreError } from './aedes-state.ts';
import { Deliveries } from './deliveries.ts';
import { type EmittedMessage, type EmitterOptions, LogEmitter } from './log-emitter.ts';
import { LogMessages } from './log-messages.ts';
import type { AedesPacket } from './packets.ts';
import { type PublishingBroker, PublishPipeline } from './publish-pipeline.ts';

/** A hub that runs in this process; `startPolylog` of `polylog` gives one. */
export interface AedesHub {
  readonly hub: Hub;
  readonly messaging: MessagingDirectory;
}

export interface AedesStoreOptions extends EmitterOptions {
  /** Internal topic with the state of the broker: another for each of several brokers on one hub. */
  readonly stateTopic?: string;
}

export interface AedesStore {
  readonly persistence: LogPersistence;
  readonly mq: LogEmitter;
}

const STATE_TOPIC = '__aedes_state';

/** Resolves when what is stored has been read. Rejects when the hub cannot. */
export async function openAedesStore(
  polylog: AedesHub,
  options: AedesStoreOptions = {},
): Promise<AedesStore> {
  const { stateTopic = STATE_TOPIC, ...emitter } = options;
  let broker: AedesBroker | undefined;
  const deliveries = new Deliveries();
  const pipeline = new PublishPipeline();
  const logBrokerId = newLogBrokerId(polylog.hub);
  const persistence = await LogPersistence.open(polylog.hub, stateTopic, {
    deliveries,
    pipeline,
    onSetup: (own) => {
      broker = own;
      if (emitsThrough(own, mq)) pipeline.attach(own, (packet) => skipsLog(packet, logBrokerId));
    },
  });
  const mq = openEmitter(polylog, emitter, { deliveries, pipeline, logBrokerId, brokerOf: () => broker });
  return { persistence, mq };
}

/** What an emitter shares with the persistence of the same broker. */
interface Shared {
  readonly deliveries: Deliveries;
  readonly pipeline?: PublishPipeline;
  /** The `brokerId` of messages that come from the log. */
  readonly logBrokerId?: string;
  /** What messages from the log are given to, so that they wait for clients that are away; else they go to listeners. */
  brokerOf(): AedesBroker | undefined;
}

/** An emitter alone. */
export function openEmitter(
  { hub, messaging }: AedesHub,
  options: EmitterOptions = {},
  { deliveries, pipeline, logBrokerId, brokerOf }: Shared = {
    deliveries: new Deliveries(),
    brokerOf: () => undefined,
  },
): LogEmitter {
  const brokerId = logBrokerId ?? newLogBrokerId(hub);
  const messages = new LogMessages({
    hub,
    messaging,
    brokerId,
    onMessage: (packet) => hand(packet, brokerOf(), mq),
  });
  const mq: LogEmitter = new LogEmitter(
    {
      messaging,
      deliveries,
      pipeline,
      skipsLog: (message) => skipsLog(message, brokerId),
      noteOwn: (topic, partition, offset) => messages.own.add(topic, partition, offset),
      close: () => messages.close(),
    },
    options,
  );
  return mq;
}

/** Unique per start, because the message counter restarts at 1. */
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

function hand(packet: AedesPacket, broker: AedesBroker | undefined, mq: LogEmitter): Promise<void> {
  return new Promise((resolve, reject) => {
    const done = (error?: Error | null): void => {
      if (error === undefined || error === null) resolve();
      else reject(error);
    };
    if (broker !== undefined) broker.publish(packet, done);
    else if (packet.topic !== undefined)
      mq.emit(packet as AedesPacket & EmittedMessage, done); // it has a topic
    else reject(new AedesStoreError('invalid', 'a message without a topic'));
  });
}
