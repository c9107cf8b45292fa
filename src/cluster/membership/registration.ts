// Keeps this node registered: maintains `node/<id>`, and writes `live/<id>` again after an eviction or a lost lease.
import { isDeepStrictEqual } from 'node:util';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import type { Lease } from '../etcd/cluster-store.ts';
import {
  CATALOG_KEY,
  CATALOG_WRITE,
  CLUSTER_KEY,
  type ClusterRecord,
  CONTROLLER_KEY,
  type LiveRecord,
  NODES_MAX,
  type NodeHealthReport,
  type NodeRecord,
  nodeKey,
  unchanged,
} from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { Reconciler } from '../metadata/reconciler.ts';
import { liveKey } from '../metadata/records.ts';
import { CLUSTER_FULL_MESSAGE, duplicateIdMessage, isSameNode } from './admission.ts';

/** The delay before registering again doubles while registrations last less than the maximum. */
const BACK_OFF = { minMs: 100, maxMs: 5000 };

type OwnFields = Omit<NodeRecord, 'draining'>;

interface RegistrationOptions {
  readonly fields: OwnFields;
  readonly leaseTtlMs: number;
  /** Returns why the node must not serve, if there is a reason. */
  readonly checkMetadata: () => string | undefined;
  /** Called after `current` or `problem` has changed. */
  readonly onChange: () => void;
}

export class Registration {
  /** Undefined while the node is not registered. */
  current: { readonly brokerEpoch: number; readonly lease: Lease; readonly sinceMs: number } | undefined;
  /** Why the node has permanently stopped serving. */
  problem: string | undefined;
  readonly #context: NodeContext;
  readonly #options: RegistrationOptions;
  readonly #reconciler: Reconciler;
  #fields: OwnFields;
  /** The revision at which this process may replace another's record. Every registration rewrites the record. */
  #replaceableRevision: number | undefined;
  #retries = 0;
  #retryAtMs = 0;
  #isClosed = false;

  constructor(context: NodeContext, options: RegistrationOptions) {
    this.#context = context;
    this.#options = options;
    this.#fields = options.fields;
    this.#replaceableRevision = context.view.nodes.get(context.nodeId)?.revision;
    this.#reconciler = new Reconciler(context, 'registration', () =>
      this.current === undefined ? this.#register() : this.#writeRecord(),
    );
  }

  /** Call to start registering, and then after each change to the metadata. */
  update(): void {
    this.#reconciler.request();
  }

  /** Ends the registration if the cached metadata no longer has it or must not be used. */
  verify(): void {
    const { nodeId, view } = this.#context;
    const problem = this.#options.checkMetadata();
    if (view.live.has(nodeId)) this.#replaceableRevision = undefined;
    if (problem !== undefined) this.#halt(problem);
    else if (view.live.get(nodeId) !== this.current?.brokerEpoch)
      this.#end('the node was evicted or its lease expired');
  }

  /** Changes the node's record. Resolves when it is stored, or at once if the node is waiting to register. */
  change(fields: Partial<Pick<NodeRecord, 'endpoints' | 'stopping'>>): Promise<void> {
    this.#fields = { ...this.#fields, ...fields };
    this.#reconciler.request();
    return this.#reconciler.idle();
  }

  reportHealth(health: NodeHealthReport | undefined): void {
    const { health: _, ...fields } = this.#fields;
    this.#fields = { ...fields, ...(health && { health }) };
    this.#reconciler.request();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#reconciler.close();
    const lease = this.current?.lease;
    this.current = undefined;
    this.#options.onChange();
    await lease?.revoke();
  }

  async #register(): Promise<void> {
    const { nodeId, metadata, clock, log } = this.#context;
    const waitMs = this.#retryAtMs - clock.monotonic();
    if (waitMs > 0) return this.#reconciler.requestAfter(Math.ceil(waitMs));
    if (!(await metadata.sync())) throw new Error('etcd is unreachable');
    const lease = await metadata.grantLease(this.#options.leaseTtlMs, () => {
      if (this.current?.lease === lease) this.#end('its lease expired');
    });
    try {
      const brokerEpoch = await this.#writeLiveKey(lease);
      if (brokerEpoch === undefined || this.#isClosed) return this.#reconciler.requestAfter(BACK_OFF.minMs);
      this.current = { brokerEpoch, lease, sinceMs: clock.monotonic() };
    } finally {
      if (this.current === undefined) void lease.revoke();
    }
    log.info('node-registered', { nodeId, brokerEpoch: this.current.brokerEpoch });
    this.#options.onChange();
    this.verify();
    this.update();
  }

  /** Returns the new broker epoch, or undefined if the attempt failed. */
  async #writeLiveKey(lease: Lease): Promise<number | undefined> {
    const { nodeId, metadata, view } = this.#context;
    // The record needs its own transaction, because it must outlive the lease.
    await this.#writeRecord();
    const stored = view.nodes.get(nodeId);
    if (this.#isClosed || stored === undefined || !isSameNode(stored.value, this.#fields)) return undefined;
    const { controller } = view;
    const heldController = controller?.nodeId === nodeId;
    await metadata.settle({
      if: [
        unchanged(nodeKey(nodeId), stored.revision),
        unchanged(liveKey(nodeId), view.live.get(nodeId)),
        ...(heldController ? [unchanged(CONTROLLER_KEY, controller.revision)] : []),
      ],
      put: [{ key: liveKey(nodeId), value: { lease: lease.id } satisfies LiveRecord }],
      delete: heldController ? [CONTROLLER_KEY] : [],
      lease,
    });
    const entry = metadata.cached(liveKey(nodeId));
    if (entry === undefined || (entry.value as LiveRecord).lease !== lease.id) return undefined;
    const cluster = metadata.cached(CLUSTER_KEY)?.value as ClusterRecord | undefined;
    return cluster?.retiredBrokerEpochs?.includes(entry.revision) ? undefined : entry.revision;
  }

  async #writeRecord(): Promise<void> {
    const { nodeId, metadata, view } = this.#context;
    const stored = view.nodes.get(nodeId);
    const problem = this.#options.checkMetadata();
    if (problem !== undefined) return this.#halt(problem);
    if (stored !== undefined && !isSameNode(stored.value, this.#fields)) {
      // ISR memberships that another disk gained under this ID say nothing about this node's logs.
      const mayReplace = !view.live.has(nodeId) && stored.revision === this.#replaceableRevision;
      if (!mayReplace) return this.#halt(duplicateIdMessage(nodeId, stored.value));
    }
    const isJoining = stored === undefined;
    if (isJoining && view.nodes.size >= NODES_MAX) return this.#halt(CLUSTER_FULL_MESSAGE);
    const value: NodeRecord = { ...this.#fields, draining: stored?.value.draining ?? false };
    if (this.#isClosed || (this.current !== undefined && isDeepStrictEqual(stored?.value, value))) return;
    await metadata.settle({
      if: [
        unchanged(nodeKey(nodeId), stored?.revision),
        unchanged(liveKey(nodeId), view.live.get(nodeId)),
        // Serializes joins, so that each counts the earlier ones.
        ...(isJoining ? [unchanged(CATALOG_KEY, view.catalogRevision)] : []),
      ],
      put: [{ key: nodeKey(nodeId), value }, ...(isJoining ? [CATALOG_WRITE] : [])],
    });
  }

  #end(reason: string): void {
    if (this.current === undefined) return;
    const { clock, log } = this.#context;
    const { brokerEpoch, lease, sinceMs } = this.current;
    const nowMs = clock.monotonic();
    if (nowMs - sinceMs > BACK_OFF.maxMs) this.#retries = 0;
    this.#retryAtMs = nowMs + backOffMs(BACK_OFF, this.#retries++);
    this.current = undefined;
    log.warn('registration-lost', { brokerEpoch, reason });
    void lease.revoke();
    this.#options.onChange();
    this.#reconciler.request();
  }

  #halt(problem: string): void {
    if (this.#isClosed) return;
    this.problem = problem;
    this.#context.log.error('node-halted', { reason: problem });
    void this.close();
  }
}
