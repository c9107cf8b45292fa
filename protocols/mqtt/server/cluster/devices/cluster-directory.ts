// The device directory of a cluster. A device's history is on its coordinator, and its live state on its connection's node.
import type {
  Denial,
  DeviceDetail,
  DeviceRefusal,
  Hub,
  MultiNode,
  StateTable,
  Timer,
} from '../../../../port/index.ts';
import type { DeviceHistory } from '../../../fleet/devices/device-history.ts';
import type {
  DeviceDirectory,
  LiveDevice,
  LiveQuery,
  LocalDevices,
  NodeDeliveries,
} from '../../../fleet/devices/directory.ts';

const LIVE_METHOD = 'mqtt.devices.live';
const READ_METHOD = 'mqtt.devices.read';
const DELIVERIES_METHOD = 'mqtt.devices.deliveries';
const DENIALS_METHOD = 'mqtt.devices.denials';
const REFUSED_METHOD = 'mqtt.devices.refused';
const LIVE_TIMEOUT_MS = 1000;
const READ_TIMEOUT_MS = 5000;
/** Refusals are sent in batches. Those beyond the limit of one interval are only logged. */
const REFUSAL_INTERVAL_MS = 200;
const REFUSALS_MAX = 1000;

type Refusals = (readonly [clientId: string, refusal: DeviceRefusal])[];
type ReadReply =
  { readonly device: DeviceDetail | undefined; readonly error?: undefined } | { error: string };

export class ClusterDirectory implements DeviceDirectory {
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  readonly #table: StateTable;
  readonly #history: DeviceHistory;
  readonly #stopListening: (() => void)[] = [];
  readonly #refusals: Refusals = [];
  #refusalTimer: Timer | undefined;

  constructor(hub: Hub, multiNode: MultiNode, table: StateTable, history: DeviceHistory) {
    this.#hub = hub;
    this.#multiNode = multiNode;
    this.#table = table;
    this.#history = history;
  }

  serve(local: LocalDevices): void {
    const { peers } = this.#multiNode;
    const read = async (clientId: string): Promise<ReadReply | undefined> => {
      if (!this.#coordinates(clientId)) return undefined;
      const reply = await local.read(clientId).then(
        (device) => ({ device }),
        (error: unknown) => ({ error: String(error) }),
      );
      return this.#coordinates(clientId) ? reply : undefined;
    };
    this.#stopListening.push(
      peers.handle(LIVE_METHOD, (query: LiveQuery) => local.live(query)),
      peers.handle(READ_METHOD, read),
      peers.handle(DELIVERIES_METHOD, (clientId: string) => local.deliveries(clientId)),
      peers.handle(DENIALS_METHOD, (clientId: string) => local.denials(clientId)),
      peers.handle(REFUSED_METHOD, (refusals: Refusals) => {
        for (const [clientId, refusal] of refusals)
          if (this.#coordinates(clientId))
            this.#history.refused(clientId, refusal, this.#table.partitionOf(clientId));
        return true;
      }),
    );
  }

  async live(query: LiveQuery): Promise<LiveDevice[]> {
    const nodeIds = this.#hub.cluster.nodes().map(({ nodeId }) => nodeId);
    const replies = nodeIds.map(async (nodeId) => {
      const request = this.#partOf(query, nodeId);
      if (request === undefined) return [];
      const { peers } = this.#multiNode;
      const result = await peers.request<LiveQuery, LiveDevice[]>(
        nodeId,
        LIVE_METHOD,
        request,
        LIVE_TIMEOUT_MS,
      );
      return result.failed === undefined ? result.reply : [];
    });
    return (await Promise.all(replies)).flat();
  }

  async read(clientId: string): Promise<DeviceDetail | undefined> {
    const partition = this.#hub.topics.partition(this.#table.topic, this.#table.partitionOf(clientId))!;
    const { dataPlane } = this.#multiNode;
    const reply = await dataPlane.askLeader<string, ReadReply>(
      partition,
      READ_METHOD,
      () => clientId,
      READ_TIMEOUT_MS,
    );
    if (reply === undefined)
      throw Object.assign(new Error('The session coordinator is unavailable'), { code: 'closed' });
    if (reply.error !== undefined) throw new Error(reply.error);
    return reply.device;
  }

  deliveries(clientId: string): Promise<(NodeDeliveries | undefined)[]> {
    const { peers } = this.#multiNode;
    const replies = this.#hub.cluster.nodes().map(async ({ nodeId }) => {
      const result = await peers.request<string, NodeDeliveries>(
        nodeId,
        DELIVERIES_METHOD,
        clientId,
        READ_TIMEOUT_MS,
      );
      return result.failed === undefined ? result.reply : undefined;
    });
    return Promise.all(replies);
  }

  async denials(clientId: string): Promise<Denial[]> {
    const { peers } = this.#multiNode;
    const replies = this.#hub.cluster.nodes().map(async ({ nodeId }) => {
      const result = await peers.request<string, Denial[]>(nodeId, DENIALS_METHOD, clientId, LIVE_TIMEOUT_MS);
      return result.failed === undefined ? result.reply : [];
    });
    return (await Promise.all(replies)).flat();
  }

  refused(clientId: string, refusal: DeviceRefusal): void {
    if (this.#refusals.length < REFUSALS_MAX) this.#refusals.push([clientId, refusal]);
    this.#refusalTimer ??= this.#hub.clock.setTimer(REFUSAL_INTERVAL_MS, () => this.#sendRefusals());
  }

  close(): void {
    this.#refusalTimer?.cancel();
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  #coordinates(clientId: string): boolean {
    return this.#table.stateOf(this.#table.partitionOf(clientId)) === 'serving';
  }

  /** Returns the query for one node, or undefined if it has none of the connections. */
  #partOf(query: LiveQuery, nodeId: number): LiveQuery | undefined {
    if ('top' in query) return query;
    const { records } = this.#history;
    const clientIds = query.clientIds.filter((id) => records.get(id)?.lastConnection?.nodeId === nodeId);
    return clientIds.length === 0 ? undefined : { ...query, clientIds };
  }

  #sendRefusals(): void {
    this.#refusalTimer = undefined;
    const { cluster } = this.#hub;
    const refusals = this.#refusals.splice(0);
    for (const { nodeId } of cluster.nodes()) {
      const own = refusals.filter(([clientId]) => cluster.coordinatorOf('session', clientId) === nodeId);
      if (own.length > 0) void this.#multiNode.peers.request(nodeId, REFUSED_METHOD, own, LIVE_TIMEOUT_MS);
    }
  }
}
