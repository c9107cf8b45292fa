// Keeps client events in order when a state partition changes its coordinator: the new one writes only after the
// previous one's appends have either committed or can no longer commit.
import { delay } from '../../../../../storage/base/timeout.ts';
import type { Hub, MultiNode } from '../../../../port/index.ts';
import type { ClientEvents } from '../../../fleet/devices/client-events.ts';

const METHOD = 'mqtt.events.released';
const TIMEOUT_MS = 2000;
const RETRY_DELAY_MS = 200;
/** A registered node that does not answer for this long has given up its forwarded appends. */
const WAIT_MAX_MS = 30_000;

export class EventHandover {
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  /** By state partition: this node's writer, and the end of the appends of its earlier ones. */
  readonly #writers = new Map<number, ClientEvents>();
  readonly #stopping = new Map<number, Promise<unknown>>();
  #stopListening: (() => void) | undefined;

  constructor(hub: Hub, multiNode: MultiNode) {
    this.#hub = hub;
    this.#multiNode = multiNode;
    this.#stopListening = multiNode.peers.handle(METHOD, async (partition: number) => {
      await this.#stopping.get(partition);
      return !this.#writers.has(partition);
    });
  }

  /** Starts the writer when it is safe. Never rejects. */
  async begin(partition: number, events: ClientEvents): Promise<void> {
    this.#writers.set(partition, events);
    const { clock, cluster, settings } = this.#hub;
    const deadlineMs = clock.monotonic() + WAIT_MAX_MS;
    const isWaiting = () => this.#writers.get(partition) === events && clock.monotonic() < deadlineMs;
    if (settings.clientEventsTopic !== undefined) {
      await this.#stopping.get(partition);
      const others = cluster.nodes().filter(({ nodeId }) => nodeId !== cluster.nodeId);
      await Promise.all(
        others.map(async ({ nodeId }) => {
          while (isWaiting() && !(await this.#hasReleased(nodeId, partition)))
            await delay(clock, RETRY_DELAY_MS);
        }),
      );
      // Fences the appends of evicted nodes.
      await this.#commitTails();
    }
    events.start();
  }

  /** Call after the partition's writer has been closed. */
  end(partition: number): void {
    const events = this.#writers.get(partition);
    if (!this.#writers.delete(partition) || this.#stopListening === undefined) return;
    // An append that failed may still commit until its partition's tail has.
    const stopped = events?.settled().then(() => this.#commitTails());
    this.#stopping.set(partition, Promise.all([this.#stopping.get(partition), stopped]).then(Boolean));
  }

  close(): void {
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  async #hasReleased(nodeId: number, partition: number): Promise<boolean> {
    const { peers, dataPlane } = this.#multiNode;
    if (dataPlane.brokerEpochOf(nodeId) === undefined) return true;
    const result = await peers.request<number, boolean>(nodeId, METHOD, partition, TIMEOUT_MS);
    return result.failed === undefined ? result.reply : result.failed === 'unknown-method';
  }

  /** A partition without a leader is skipped: its next leader starts with newer metadata, which fences as well. */
  async #commitTails(): Promise<void> {
    const { topics, settings } = this.#hub;
    const { partitions = [] } = topics.get(settings.clientEventsTopic ?? '') ?? {};
    await Promise.all(partitions.map((partition) => this.#multiNode.dataPlane.commitTail(partition)));
  }
}
