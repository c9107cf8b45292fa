// Competes for the `controller` key and, while this node holds it, executes the plan.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { Registration } from '../membership/registration.ts';
import { CONTROLLER_KEY, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { Reconciler } from '../metadata/reconciler.ts';
import { liveKey } from '../metadata/records.ts';
import { cachedSettings } from '../metadata/settings.ts';
import { plan } from './plan.ts';

const TRANSACTIONS_IN_FLIGHT_MAX = 8;
const CAMPAIGN_RETRY_MS = 250;

export class Controller {
  /** Leaders elected by this node since it started. */
  elections = 0;
  readonly #context: NodeContext;
  readonly #registration: Registration;
  readonly #reconciler: Reconciler;

  constructor(context: NodeContext, registration: Registration) {
    this.#context = context;
    this.#registration = registration;
    this.#reconciler = new Reconciler(context, 'controller', () => this.#run());
  }

  /** Call after each change to the metadata or to this node's broker epoch. */
  update(): void {
    this.#reconciler.request();
  }

  close(): void {
    this.#reconciler.close();
  }

  async #run(): Promise<void> {
    const { nodeId, metadata, view, clock, log } = this.#context;
    const { controller } = view;
    if (controller === undefined) return this.#campaign();
    const settings = cachedSettings(metadata);
    if (controller.nodeId !== nodeId || this.#registration.current === undefined || settings === undefined)
      return;
    const nowMs = clock.monotonic();
    const { steps, nextAtMs } = plan(view, settings.topics.config, nowMs);
    if (Number.isFinite(nextAtMs)) this.#reconciler.requestAfter(Math.ceil(nextAtMs - nowMs));
    const controllerGuard = unchanged(CONTROLLER_KEY, controller.revision);
    // Whether applied or refused, a step is followed by a metadata change, which starts the next run.
    await mapConcurrently(steps, TRANSACTIONS_IN_FLIGHT_MAX, async ({ transaction, elections }) => {
      const { outcome } = await metadata.settle({
        ...transaction,
        if: [controllerGuard, ...(transaction.if ?? [])],
      });
      if (outcome !== 'applied' || elections === 0) return;
      this.elections += elections;
      log.info('leaders-elected', { partitions: elections });
    });
  }

  async #campaign(): Promise<void> {
    const { nodeId, metadata, log } = this.#context;
    const { current } = this.#registration;
    if (current === undefined) return;
    const { outcome } = await metadata.settle({
      if: [{ key: CONTROLLER_KEY, absent: true }, unchanged(liveKey(nodeId), current.brokerEpoch)],
      put: [{ key: CONTROLLER_KEY, value: nodeId }],
      lease: current.lease,
    });
    if (outcome === 'applied') log.info('controller-elected', { nodeId });
    // The cache reports no change if the winner's key was deleted again before the cache saw it.
    this.#reconciler.requestAfter(CAMPAIGN_RETRY_MS);
  }
}
