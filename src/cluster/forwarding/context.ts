// The services and counters that the parts of the data plane share.
import type { Peers } from '../../../protocols/port/index.ts';
import type { ArrivalClock, FlushLinger } from '../../../storage/index.ts';
import type { NodeContext } from '../metadata/context.ts';
import type { SendQueue } from './send-queue.ts';

export interface ForwardingContext extends NodeContext {
  readonly peers: Peers;
  readonly arrivals: ArrivalClock;
  readonly sends: SendQueue;
  readonly linger: FlushLinger;
  /** Undefined while the node is not registered. */
  brokerEpoch: number | undefined;
  isClosed: boolean;
  lastRequestNumber: number;
  /** The latest change to the topics that this node has seen, or heard of from a writer or leader. */
  catalogRevision: number;
  /** The same for a node's removal from an ISR. Until the cache has reached it, this node may be the one. */
  isrRevision: number;
  readonly counters: {
    queuedBytes: number;
    retries: number;
    refusals: number;
    readBytes: number;
    orderTimeouts: number;
  };
}
