// Erasures as a service, and their interface for the admin API. The code that carries them out is imported for the first.
import type { MetricSink, SecurityError, Service } from '../../protocols/port/index.ts';
import { delay } from '../../storage/base/timeout.ts';
import type { LogStore } from '../../storage/index.ts';
import { filtersOf } from '../hub/erasures/selection.ts';
import type { Coordinator, CoordinatorOptions, CoordinatorStatus } from './coordinator.ts';

const STATUS_METHOD = 'erasure/status';
const STATUS_TIMEOUT_MS = 3000;
const START_POLL_MS = 10;

export interface ErasureView {
  readonly name: string;
  /** The waiting commands are cancelled when `starting` ends. */
  readonly state: 'starting' | 'erasing' | 'done';
  readonly cutoffMs: number | null;
  readonly doneAtMs: number | null;
  /** The MQTT topics that it covers. */
  readonly filters: string[];
}

type Options = Omit<CoordinatorOptions, 'nodes'> & { readonly store: LogStore };

export class ErasureService implements Service {
  readonly #options: Options;
  readonly #closeSteps: (() => void)[] = [];
  #coordinator: Coordinator | undefined;
  #opening: Promise<() => void> | undefined;
  #isClosed = false;

  constructor(options: Options) {
    this.#options = options;
  }

  async start(): Promise<void> {
    const { hub, store } = this.#options;
    const { records } = hub.erasures;
    const stopServing = hub.cluster.multiNode?.peers.handle(STATUS_METHOD, () => this.localStatus);
    if (stopServing !== undefined) this.#closeSteps.push(stopServing);
    const onChange = async (): Promise<void> => {
      this.#opening ??= this.#open();
      (await this.#opening)();
    };
    records.onChange(() => void onChange());
    // A restore brings the entries, but not the format feature.
    if (records.requests.entries.size > 0) await store.requireFormat('erasure');
    if (records.pending.size > 0) await onChange();
  }

  /** The MQTT filters of the devices' messages, and the Kafka topics that an erasure would search for them. */
  async preview(names: readonly string[]): Promise<{ filters: string[]; topics: string[] }> {
    const { hub, config } = this.#options;
    const { erasedTemplates, searchedTopics } = await import('./scope.ts');
    const templates = erasedTemplates(hub, names);
    const filters = names.flatMap((name) => filtersOf({ name, templates }));
    return { filters, topics: searchedTopics(hub, config(), filters).map(({ name }) => name) };
  }

  /** Stores the erasures, and waits up to `waitMs` until they have started. The caller has checked the names. */
  async request(names: readonly string[], waitMs: number): Promise<SecurityError | undefined> {
    const { hub, store } = this.#options;
    const { erasedTemplates } = await import('./scope.ts');
    await store.requireFormat('erasure');
    const failure = await hub.erasures.request(names, erasedTemplates(hub, names));
    if (failure !== undefined) return failure;
    const deadlineMs = hub.clock.monotonic() + waitMs;
    const isStarting = () => names.some((name) => this.get(name)?.state === 'starting');
    while (isStarting() && hub.clock.monotonic() < deadlineMs && !this.#isClosed)
      await delay(hub.clock, START_POLL_MS);
    return undefined;
  }

  /** The device's latest erasure. */
  get(name: string): ErasureView | undefined {
    const { records } = this.#options.hub.erasures;
    const request = records.requests.entries.get(name);
    if (request === undefined) return undefined;
    const progress = records.progressOf(name);
    const doneAtMs = progress?.doneAtMs ?? null;
    const state = progress === undefined ? 'starting' : doneAtMs === null ? 'erasing' : 'done';
    const filters = filtersOf({ name, templates: request.templates });
    return { name, state, cutoffMs: request.cutoff?.timeMs ?? null, doneAtMs, filters };
  }

  /** The arrival stamp up to which the device's receipts are erased, also while a later erasure starts. */
  receiptStampOf(name: string): number | undefined {
    return this.#options.hub.erasures.records.progress.entries.get(name)?.receiptStamp;
  }

  names(among: 'all' | 'pending'): string[] {
    const { pending, requests } = this.#options.hub.erasures.records;
    return [...(among === 'all' ? requests.entries.keys() : pending)].sort();
  }

  /** The devices that had a reading withheld on this node in the last day. */
  withheldDevices(): string[] {
    const { withheld, records } = this.#options.hub.erasures;
    return withheld.devices((name) => records.requests.entries.get(name)?.cutoff?.stamp ?? 0);
  }

  /** Empty unless this node coordinates a pending erasure. */
  get localStatus(): CoordinatorStatus {
    return this.#coordinator?.status ?? {};
  }

  async status(): Promise<CoordinatorStatus> {
    const { cluster, erasures } = this.#options.hub;
    const controller = cluster.controller();
    if (erasures.records.pending.size === 0) return {};
    if (cluster.multiNode === undefined || controller === cluster.nodeId) return this.localStatus;
    const { peers } = cluster.multiNode;
    const result = await peers.request<object, CoordinatorStatus>(
      controller,
      STATUS_METHOD,
      {},
      STATUS_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : { obstacle: 'the controller does not answer' };
  }

  collect(sink: MetricSink): void {
    const { hub, store } = this.#options;
    const { pending } = hub.erasures.records;
    sink.add('erasures_pending', pending.size);
    sink.add('erasure_stalled', Number(this.localStatus.obstacle !== undefined));
    sink.add('erased_records_total', store.counters.erasedRecords);
  }

  close(): void {
    this.#isClosed = true;
    for (const step of this.#closeSteps.splice(0)) step();
  }

  /** Resolves with the function to call after each change of the erasures. */
  async #open(): Promise<() => void> {
    const { hub, store } = this.#options;
    const { Participant } = await import('./participant.ts');
    const { Nodes } = await import('./nodes.ts');
    const { Coordinator } = await import('./coordinator.ts');
    if (this.#isClosed) return () => {};
    const participant = new Participant(hub, store);
    const nodes = new Nodes(hub.cluster, participant);
    const coordinator = new Coordinator({ ...this.#options, nodes });
    this.#coordinator = coordinator;
    this.#closeSteps.push(
      ...nodes.serve(),
      () => participant.close(),
      () => coordinator.close(),
    );
    return () => {
      if (hub.erasures.records.pending.size === 0) participant.forget();
      coordinator.wake();
    };
  }
}
