// In a cluster, sends changes to the leaders of the retained table's partitions. Repeating a change is harmless, but a
// late one would replace a newer value, so the leader refuses those.
import { withDeadline } from '../../../../../storage/base/timeout.ts';
import { RequestFence } from '../../../../cluster/request-fence.ts';
import type {
  AppendRejected,
  MultiNode,
  Partition,
  PeerIdentity,
  StateRecord,
} from '../../../../port/index.ts';
import type { IndexingOptions } from '../../../delivery/retained/indexing.ts';
import { RETAINED_TABLE, type TableWriter } from '../../../delivery/retained/retained-table.ts';

const WRITE_METHOD = 'mqtt.retained.write';
const WRITE_TIMEOUT_MS = 15_000;

/** The partition whose records caused a change, and the epoch in which the sender leads it. */
export type SourceLeadership = Pick<Partition, 'topicId' | 'partition' | 'leaderEpoch'>;

interface WriteRequest {
  readonly brokerEpoch: number;
  /** Increases with each request of the sender. */
  readonly requestNumber: number;
  readonly partition: number;
  readonly leaderEpoch: number;
  readonly source: SourceLeadership | undefined;
  readonly records: readonly StateRecord[];
}

/** An offset after the records, or the reason why they were not written. */
type WriteReply = number | AppendRejected;

const UNAVAILABLE: AppendRejected = {
  refused: 'not-leader',
  message: `${RETAINED_TABLE} has no available leader`,
};

export interface ForwardingOptions extends IndexingOptions {
  readonly multiNode: MultiNode;
}

export class ForwardedWrites {
  readonly close: () => void;
  readonly #options: ForwardingOptions;
  readonly #fence = new RequestFence();
  #lastRequestNumber = 0;

  constructor(options: ForwardingOptions) {
    const { peers } = options.multiNode;
    this.#options = options;
    this.close = peers.handle(WRITE_METHOD, (request: WriteRequest, from) => this.#serve(request, from));
  }

  /** The returned writer resolves once this node's index has the records. */
  writerFor(source?: SourceLeadership): TableWriter {
    const { hub, multiNode, table } = this.#options;
    return async (partition, records) => {
      const reply = await multiNode.dataPlane.askLeader<WriteRequest, WriteReply>(
        hub.topics.partition(RETAINED_TABLE, partition)!,
        WRITE_METHOD,
        (leaderEpoch) => ({
          partition,
          leaderEpoch,
          source,
          records,
          brokerEpoch: multiNode.dataPlane.brokerEpoch ?? -1,
          requestNumber: ++this.#lastRequestNumber,
        }),
        WRITE_TIMEOUT_MS,
      );
      if (typeof reply !== 'number') return reply ?? UNAVAILABLE;
      const isApplied = await withDeadline(hub.clock, WRITE_TIMEOUT_MS, table.whenApplied(partition, reply));
      return isApplied === true ? undefined : UNAVAILABLE;
    };
  }

  async #serve(request: WriteRequest, { nodeId }: PeerIdentity): Promise<WriteReply | undefined> {
    const { hub, table } = this.#options;
    const { partition, source, records, brokerEpoch } = request;
    const handle = hub.topics.partition(RETAINED_TABLE, partition);
    if (handle?.leaderEpoch !== request.leaderEpoch) return undefined;
    if (!this.#fence.admit({ nodeId, brokerEpoch }, request.requestNumber)) return undefined;
    if (source !== undefined) {
      const sourceEpoch = hub.topics.getById(source.topicId)?.partitions[source.partition]?.leaderEpoch ?? -1;
      if (sourceEpoch > source.leaderEpoch)
        return { refused: 'fenced-epoch', message: 'The partition has a new leader' };
      if (sourceEpoch < source.leaderEpoch) return undefined;
    }
    const failure = await table.writeAsLeader(partition, records);
    return failure?.refused === 'not-leader' ? undefined : (failure ?? handle.highWatermark);
  }
}
