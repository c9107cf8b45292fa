// The device directory of a cluster. A device's history is on its coordinator, and its live state on its connection's node.
import type {
  ClientDenials,
  Denial,
  DeviceDetail,
  DeviceRefusal,
  Hub,
  MultiNode,
  StateTable,
  Timer,
} from '../../../../port/index.ts';
import type { Devices } from '../../../fleet/devices/devices.ts';
import type {
  DeviceDirectory,
  LiveDevice,
  LiveMessages,
  LiveQuery,
  LocalDevices,
  NodeDeliveries,
} from '../../../fleet/devices/directory.ts';

const LIVE_METHOD = 'mqtt.devices.live';
const MESSAGES_METHOD = 'mqtt.devices.messages';
const READ_METHOD = 'mqtt.devices.read';
const DELIVERIES_METHOD = 'mqtt.devices.deliveries';
const DENIALS_METHOD = 'mqtt.devices.denials';
const REFUSED_METHOD = 'mqtt.devices.refused';
const DENIED_METHOD = 'mqtt.devices.denied';
const LIVE_TIMEOUT_MS = 1000;
const READ_TIMEOUT_MS = 5000;
/** Refusals and denials are sent in batches. Those beyond the limit of one interval are only logged. */
const REPORT_INTERVAL_MS = 200;
const REPORTS_MAX = 1000;

type RefusalReport = [clientId: string, refusal: DeviceRefusal, claimedUser: string | undefined];
type DenialReport = [clientId: string, denials: ClientDenials];
type ReadReply =
  { readonly device: DeviceDetail | undefined; readonly error?: undefined } | { error: string };

export class ClusterDirectory implements DeviceDirectory {
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  readonly #table: StateTable;
  readonly #devices: Devices;
  readonly #stopListening: (() => void)[] = [];
  /** By method. */
  readonly #reports = new Map<string, (RefusalReport | DenialReport)[]>();
  #reportTimer: Timer | undefined;

  constructor(hub: Hub, multiNode: MultiNode, table: StateTable, devices: Devices) {
    this.#hub = hub;
    this.#multiNode = multiNode;
    this.#table = table;
    this.#devices = devices;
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
      peers.handle(MESSAGES_METHOD, (clientIds: string[]) => local.messages(clientIds)),
      peers.handle(READ_METHOD, read),
      peers.handle(DELIVERIES_METHOD, (clientId: string) => local.deliveries(clientId)),
      peers.handle(DENIALS_METHOD, (clientId: string) => local.denials(clientId)),
      peers.handle(REFUSED_METHOD, (reports: RefusalReport[]) => {
        for (const [clientId, refusal, claimedUser] of reports)
          if (this.#coordinates(clientId))
            this.#devices.refused(clientId, refusal, claimedUser, this.#table.partitionOf(clientId));
        return true;
      }),
      peers.handle(DENIED_METHOD, (reports: DenialReport[]) => {
        for (const report of reports) if (this.#coordinates(report[0])) this.#devices.denied(...report);
        return true;
      }),
    );
  }

  live(query: LiveQuery): Promise<LiveDevice[]> {
    if ('top' in query) return this.#gather(LIVE_METHOD, () => query);
    const byNode = this.#byConnectedNode(query.clientIds);
    return this.#gather(LIVE_METHOD, (nodeId) =>
      byNode.has(nodeId) ? { ...query, clientIds: byNode.get(nodeId) } : undefined,
    );
  }

  messages(clientIds: readonly string[]): Promise<LiveMessages[]> {
    const byNode = this.#byConnectedNode(clientIds);
    return this.#gather(MESSAGES_METHOD, (nodeId) => byNode.get(nodeId));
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

  denials(clientId: string): Promise<Denial[]> {
    return this.#gather(DENIALS_METHOD, () => clientId);
  }

  refused(...report: RefusalReport): void {
    this.#report(REFUSED_METHOD, report);
  }

  denied(...report: DenialReport): void {
    this.#report(DENIED_METHOD, report);
  }

  close(): void {
    this.#sendReports();
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  #coordinates(clientId: string): boolean {
    return this.#table.stateOf(this.#table.partitionOf(clientId)) === 'serving';
  }

  #byConnectedNode(clientIds: readonly string[]): Map<number | undefined, string[]> {
    const { records } = this.#devices.history;
    return Map.groupBy(clientIds, (clientId) => records.get(clientId)?.lastConnection?.nodeId);
  }

  /** Asks the nodes that have a request, and leaves out those that do not answer. */
  async #gather<Item>(method: string, requestOf: (nodeId: number) => unknown): Promise<Item[]> {
    const replies = this.#hub.cluster.nodes().map(async ({ nodeId }) => {
      const request = requestOf(nodeId);
      if (request === undefined) return [];
      const result = await this.#multiNode.peers.request<unknown, Item[]>(
        nodeId,
        method,
        request,
        LIVE_TIMEOUT_MS,
      );
      return result.failed === undefined ? result.reply : [];
    });
    return (await Promise.all(replies)).flat() as Item[];
  }

  #report(method: string, report: RefusalReport | DenialReport): void {
    const reports = this.#reports.getOrInsert(method, []);
    if (reports.length < REPORTS_MAX) reports.push(report);
    this.#reportTimer ??= this.#hub.clock.setTimer(REPORT_INTERVAL_MS, () => this.#sendReports());
  }

  #sendReports(): void {
    this.#reportTimer?.cancel();
    this.#reportTimer = undefined;
    const { cluster } = this.#hub;
    for (const [method, reports] of this.#reports) {
      const byNode = Map.groupBy(reports.splice(0), ([clientId]) =>
        cluster.coordinatorOf('session', clientId),
      );
      void this.#gather(method, (nodeId) => byNode.get(nodeId));
    }
  }
}
