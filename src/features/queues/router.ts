// Passes each request to its queue's coordinator, on this node or another.

import type {
  FilterMember,
  Hub,
  MetricSink,
  QueueError,
  QueueFilters,
  QueueSummary,
  QueueWorker,
} from '../../../protocols/port/index.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { delay, withDeadline } from '../../../storage/base/timeout.ts';
import { Coordinator, creatorOf } from './coordinator.ts';
import { queueError, UNAVAILABLE, unknownQueue } from './errors.ts';
import { NAME_BYTES_MAX, STATE_TOPIC, WAIT_MS_MAX } from './limits.ts';
import type { Ask, Methods, Reply, Request } from './messages.ts';
import { changeOverrides, describeSettings } from './settings.ts';
import { LocalWorker } from './worker.ts';

const REQUEST_TIMEOUT_MS = 10_000;
const GROUP_CHECK_TIMEOUT_MS = 2_000;
const SETTLE_MS = 300;
const LIST_ATTEMPTS = 4;
const LIST_RETRY_MS = 250;

export interface Providers {
  filters: QueueFilters | undefined;
  isConsumerGroup: ((id: string) => boolean) | undefined;
}

interface Envelope {
  readonly method: keyof Methods;
  readonly queue: string;
  readonly request: Request<keyof Methods>;
}

export class Router {
  readonly #hub: Hub;
  readonly #providers: Providers;
  readonly #stopServing: (() => void)[] = [];
  readonly #settlements = new Set<Promise<unknown>>();
  #opening: Promise<Coordinator | undefined> | undefined;
  #coordinator: Coordinator | undefined;
  #isClosed = false;

  constructor(hub: Hub, providers: Providers) {
    this.#hub = hub;
    this.#providers = providers;
    const peers = hub.cluster.multiNode?.peers;
    if (peers === undefined) return;
    this.#stopServing.push(
      peers.handle('queue.request', async ({ method, queue, request }: Envelope, from) =>
        (await this.open())?.serve(method, queue, request, from),
      ),
      peers.handle('queue.list', async () => (await this.open())?.list()),
      peers.handle('queue.is-consumer-group', (id: string) => providers.isConsumerGroup?.(id) === true),
    );
  }

  /** Opens the state table, and creates its topic if needed. Undefined if that fails. */
  open(): Promise<Coordinator | undefined> {
    if (this.#coordinator === undefined && this.#isClosed) return Promise.resolve(undefined);
    this.#opening ??= Coordinator.open(this.#hub, {
      filters: () => this.#providers.filters,
      isConsumerGroup: (name) => this.#isConsumerGroup(name),
    }).then(
      (coordinator) => {
        this.#coordinator = coordinator;
        return coordinator;
      },
      (error: unknown) => {
        this.#hub.log.error('state-not-loaded', { table: STATE_TOPIC, error });
        this.#opening = undefined;
        return undefined;
      },
    );
    return this.#opening;
  }

  readonly ask: Ask = (method, queue, request) => {
    const reply = this.#route(method, queue, request);
    if (method === 'acknowledge' || method === 'release') {
      this.#settlements.add(reply);
      void reply.then(() => this.#settlements.delete(reply));
    }
    return reply;
  };

  async #route<Name extends keyof Methods>(
    method: Name,
    queue: string,
    request: Request<Name>,
  ): Promise<Reply<Name>> {
    const { cluster, topics } = this.#hub;
    const isCreating = creatorOf(request) !== undefined;
    if (isCreating && (queue === '' || Buffer.byteLength(queue) > NAME_BYTES_MAX))
      return queueError('invalid', `A queue's name must have 1 to ${NAME_BYTES_MAX} bytes.`);
    if (topics.get(STATE_TOPIC) === undefined) {
      const reply = await this.#answerUnused(method, queue, request, isCreating);
      if (reply !== undefined) return reply as Reply<Name>;
    }
    const coordinator = this.#coordinator ?? (await this.open());
    if (coordinator === undefined) return UNAVAILABLE;
    if (cluster.multiNode === undefined)
      return (await coordinator.serve(method, queue, request)) ?? UNAVAILABLE;
    const partition = topics.partition(STATE_TOPIC, coordinator.table.partitionOf(queue))!;
    const waitMs = 'waitMs' in request ? Math.min(request.waitMs, WAIT_MS_MAX) : 0;
    const reply = await cluster.multiNode.dataPlane.askLeader<Envelope, Reply<Name>>(
      partition,
      'queue.request',
      () => ({ method, queue, request }),
      waitMs + REQUEST_TIMEOUT_MS,
    );
    return reply ?? UNAVAILABLE;
  }

  /** Answers a request that needs no state topic, so that the topic is created only to store something. */
  async #answerUnused(
    method: keyof Methods,
    queue: string,
    request: Request<keyof Methods>,
    isCreating: boolean,
  ): Promise<object | undefined> {
    const { cluster, topics } = this.#hub;
    await cluster.sync();
    if (topics.get(STATE_TOPIC) !== undefined) return undefined;
    if (method === 'settings') return { settings: describeSettings({}) };
    if (!isCreating) return unknownQueue(queue);
    if ('changes' in request) {
      const changed = changeOverrides({}, request);
      if ('error' in changed) return changed;
      if (request.validateOnly || Object.keys(changed.overrides).length === 0) return {};
    }
    return undefined;
  }

  worker(queue: string, member: FilterMember | string): QueueWorker {
    return new LocalWorker(this.#hub, this.ask, queue, member);
  }

  async list(scope: 'node' | 'hub'): Promise<{ readonly queues: readonly QueueSummary[] } | QueueError> {
    for (let attempt = 1; ; attempt++) {
      const lists = await this.#listByNode(scope);
      if (!lists.includes(undefined))
        return {
          queues: [...new Map(lists.flatMap((list) => list!.map((queue) => [queue.name, queue]))).values()],
        };
      if (attempt === LIST_ATTEMPTS || scope === 'node') return UNAVAILABLE;
      await delay(this.#hub.clock, LIST_RETRY_MS);
    }
  }

  async #listByNode(scope: 'node' | 'hub'): Promise<(QueueSummary[] | undefined)[]> {
    const { cluster } = this.#hub;
    const { multiNode } = cluster;
    const coordinator = await this.open();
    if (coordinator === undefined || multiNode === undefined || scope === 'node')
      return [await coordinator?.list()];
    const leaders = Array.from({ length: coordinator.table.partitions }, (_, at) =>
      cluster.leaderOf(STATE_TOPIC, at),
    );
    return Promise.all(
      [...new Set(leaders)].map(async (nodeId) => {
        if (nodeId < 0) return undefined;
        const result = await multiNode.peers.request<object, QueueSummary[] | undefined>(
          nodeId,
          'queue.list',
          {},
          REQUEST_TIMEOUT_MS,
        );
        return result.failed === undefined ? result.reply : undefined;
      }),
    );
  }

  /** False if the group's coordinator does not answer. The two kinds of group share no state, so that is safe. */
  async #isConsumerGroup(id: string): Promise<boolean> {
    const { cluster } = this.#hub;
    if (cluster.multiNode === undefined) return this.#providers.isConsumerGroup?.(id) === true;
    const nodeId = cluster.coordinatorOf('group', id);
    if (nodeId < 0) return false;
    const { peers } = cluster.multiNode;
    const result = await peers.request<string, boolean>(
      nodeId,
      'queue.is-consumer-group',
      id,
      GROUP_CHECK_TIMEOUT_MS,
    );
    return result.failed === undefined && result.reply;
  }

  collect(sink: MetricSink): void {
    this.#coordinator?.collect(sink);
  }

  /** Waits for the acknowledgements of the clients that have just been disconnected. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const settling = (async () => {
      do await Promise.all(this.#settlements).then(nextTurn);
      while (this.#settlements.size > 0);
    })();
    await withDeadline(this.#hub.clock, SETTLE_MS, settling);
    for (const stop of this.#stopServing) stop();
    await (await this.#opening)?.close();
  }
}
