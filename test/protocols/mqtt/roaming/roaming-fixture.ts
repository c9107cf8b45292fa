// MQTT clients of an in-process cluster, and faults in the requests between its nodes.
import { expect, onTestFinished, vi } from 'vitest';
import { HolderNodes } from '../../../../protocols/mqtt/server/cluster/sessions/holder-nodes.ts';
import type { PeerResult } from '../../../../protocols/port/index.ts';
import { type ClusterOptions, startCluster, type TestCluster } from '../../../helpers/cluster.ts';
import { type Connected, connect, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { message, PERSISTENT } from '../sessions/persistence/sessions-fixture.ts';

const mqttToml = (listenerKeys: string) => `
anonymous = true

[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
${listenerKeys}

[[topic]]
name = "t"
partitions = 1
replication_factor = 3
`;

export const LOST: PeerResult<never> = { failed: 'unreachable', message: 'lost by the test' };

export function willOn(topic: string, willDelayInterval = 0) {
  return {
    will: { topic, payload: Buffer.from('will'), qos: 1, retain: false, properties: { willDelayInterval } },
  };
}

export class RoamingCluster {
  readonly cluster: TestCluster;
  #lastClientNumber = 0;

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
  }

  static async start(options: ClusterOptions = {}, listenerKeys = ''): Promise<RoamingCluster> {
    const cluster = await startCluster({ ...options, toml: mqttToml(listenerKeys) + (options.toml ?? '') });
    await vi.waitUntil(() => cluster.nodes.every(({ broker }) => broker.hub.topics.get('t')), 10_000);
    await cluster.settled();
    return new RoamingCluster(cluster);
  }

  hub(nodeId: number) {
    return this.cluster.node(nodeId).broker.hub;
  }

  /** A new client ID with a topic of its own, its coordinator and the other two nodes. */
  newClient() {
    const id = `client-${++this.#lastClientNumber}`;
    const coordinator = this.hub(1).cluster.coordinatorOf('session', id);
    const [first, second] = [1, 2, 3].filter((nodeId) => nodeId !== coordinator) as [number, number];
    return { id, topic: `t/${id}`, coordinator, first, second };
  }

  connect(nodeId: number, clientId: string, fields: object = PERSISTENT): Promise<Connected> {
    return connect(this.cluster.node(nodeId).mqttPort, { clientId, ...fields });
  }

  async publish(nodeId: number, topic: string, payload: string, qos: 1 | 2 = 1): Promise<void> {
    const publisher = await this.connect(nodeId, '', {});
    publisher.send(publishPacket(topic, { payload, messageId: 7, qos }));
    expect(await publisher.expect(qos === 1 ? 'puback' : 'pubrec')).toMatchObject({ reasonCode: 0 });
  }

  /** Subscribes to a topic. `rest` returns the payloads that have been committed but not yet read. */
  async watch(nodeId: number, topic: string) {
    const client = await this.connect(nodeId, '', {});
    await subscribe(client, { topic, qos: 0 });
    const next = async () => String((await message(client)).payload);
    const rest = async () => {
      await this.publish(nodeId, topic, 'end');
      const payloads: string[] = [];
      for (let payload = await next(); payload !== 'end'; payload = await next()) payloads.push(payload);
      return payloads;
    };
    return { next, rest };
  }

  /** Replaces a node's requests for the matching methods, until the returned function is called. */
  intercept(
    nodeId: number,
    methods: RegExp,
    replace: (send: () => Promise<PeerResult<unknown>>) => PeerResult<unknown> | Promise<PeerResult<unknown>>,
  ): () => void {
    const peers = this.hub(nodeId).cluster.multiNode!.peers;
    const request = peers.request.bind(peers);
    const spy = vi
      .spyOn(peers, 'request')
      .mockImplementation(async (...call) =>
        methods.test(call[1]) ? replace(() => request(...call)) : request(...call),
      );
    onTestFinished(() => spy.mockRestore());
    return () => spy.mockRestore();
  }

  /** Takeovers complete without reaching the previous node, as they do when a link has been broken for long. */
  hideTakeovers(coordinator: number): void {
    this.intercept(coordinator, /session.(revoke|verify)/, () => LOST);
    const wait = vi.spyOn(HolderNodes.prototype, 'mayStillPublish').mockResolvedValue(false);
    onTestFinished(() => wait.mockRestore());
  }

  /** Ends a running node's broker epoch, and waits for its next one. */
  async evict(nodeId: number): Promise<void> {
    this.cluster.evict(nodeId);
    await this.cluster.settled();
  }

  async restart(nodeId: number): Promise<void> {
    await this.cluster.start(nodeId);
    await this.cluster.settled();
  }
}
