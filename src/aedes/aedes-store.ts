// The `polylog/aedes` entry point: a persistence and an emitter for aedes. See docs/guides/embedding.md.
import { portOf } from '../embedded/port.ts';
import type { Polylog } from '../polylog.ts';
import { LogPersistence } from './aedes-persistence.ts';
import { AedesState } from './aedes-state.ts';
import { BrokerLink } from './broker-link.ts';
import type { EmitterOptions, LogEmitter } from './log-emitter.ts';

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
export async function openAedesStore(polylog: Polylog, options: AedesStoreOptions = {}): Promise<AedesStore> {
  const port = portOf(polylog);
  if (port.hub.cluster.multiNode !== undefined)
    throw new Error(
      'aedes cannot run on a cluster member, because it keeps its state in one process; remove [cluster]',
    );
  const { stateTopic = STATE_TOPIC, ...emitterOptions } = options;
  const state = await AedesState.open(port.hub, stateTopic);
  const link = new BrokerLink(port, stateTopic, emitterOptions);
  const persistence: LogPersistence = new LogPersistence(state, {
    deliveries: link.deliveries,
    pipeline: link.pipeline,
    onSetup: (broker) => link.attach(broker, state, persistence),
  });
  return { persistence, mq: link.mq };
}
