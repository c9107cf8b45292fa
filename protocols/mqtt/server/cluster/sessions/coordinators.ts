// Runs a coordinator for each partition of `__mqtt_sessions` that this node leads, and routes requests to it.
import type { PeerIdentity, StatePartitionState, StateTable } from '../../../../port/index.ts';
import { type Arrival, userOf } from '../../../fleet/devices/departure.ts';
import type { Devices } from '../../../fleet/devices/devices.ts';
import type { Holder } from '../../../sessions/state-records/holder-record.ts';
import { SESSIONS_TOPIC } from '../../../sessions/state-records/session-records.ts';
import type { GroupRecords } from '../../../sessions/state-records/share-record.ts';
import { EventHandover } from '../devices/event-handover.ts';
import { Coordinator, type CoordinatorOptions } from './coordinator.ts';
import { type CoordinatorMethods, type CoordinatorRequest, peerMethod } from './messages.ts';
import { PartitionState } from './partition-state.ts';
import { PublishScanner } from './publish-scanner.ts';

/** `records` is undefined when the partition is unloaded. */
export type PartitionListener = (partition: number, records: GroupRecords | undefined) => void;

type CoordinatorHandlers = {
  [Name in keyof CoordinatorMethods]: (
    request: CoordinatorMethods[Name][0],
    from: PeerIdentity,
  ) => Promise<CoordinatorMethods[Name][1]>;
};

export class Coordinators {
  /** Set by {@link open}. */
  table!: StateTable;
  readonly #options: CoordinatorOptions;
  readonly #handover: EventHandover;
  /** Loading and serving partitions. */
  readonly #states = new Map<number, PartitionState>();
  readonly #serving = new Map<number, Coordinator>();
  readonly #listeners: PartitionListener[] = [];
  #stopListening: (() => void)[] = [];
  #isOpen = false;

  constructor(options: Omit<CoordinatorOptions, 'scanner' | 'confirm' | 'devices'>, devices: Devices) {
    this.#handover = new EventHandover(options.hub, options.multiNode);
    const confirm = (partition: number) => this.table.confirm(partition);
    const scanner = new PublishScanner(options.hub, options.multiNode.dataPlane);
    this.#options = { ...options, confirm, scanner, devices };
  }

  async open(): Promise<void> {
    const { hub, multiNode } = this.#options;
    this.table = await hub.stateTable({
      topic: SESSIONS_TOPIC,
      borrowsRecords: true,
      apply: (partition, key, value, offset) => this.#states.get(partition)?.apply(key, value, offset),
      onState: (partition, state) => this.#onState(partition, state),
    });
    this.#isOpen = true;
    hub.memory.pressure.caches.add(() => {
      for (const { store } of this.#states.values()) store.clearCaches();
    });
    for (const partition of this.#states.keys())
      if (this.table.stateOf(partition) === 'serving') this.#start(partition);
    this.#stopListening = [
      ...(['attach', 'write', 'release', 'peek', 'use', 'cancel', 'terminate'] as const).map((name) =>
        this.#serve(name),
      ),
      multiNode.dataPlane.onBrokerEpochChange(() => {
        for (const coordinator of this.#serving.values()) coordinator.onBrokerEpochChange();
      }),
    ];
  }

  /** The serving partitions. */
  states(): PartitionState[] {
    return [...this.#serving.values()].map(({ state }) => state);
  }

  of(clientId: string): Coordinator | undefined {
    return this.#serving.get(this.table.partitionOf(clientId));
  }

  stateOf(clientId: string): PartitionState | undefined {
    return this.of(clientId)?.state;
  }

  onPartition(listener: PartitionListener): void {
    this.#listeners.push(listener);
    for (const state of this.states()) listener(state.partition, state.store.groups);
  }

  onUserDeleted(users?: readonly string[]): void {
    for (const coordinator of this.#serving.values()) coordinator.onUserDeleted(users);
  }

  close(): void {
    this.#isOpen = false;
    this.#handover.close();
    for (const stop of this.#stopListening.splice(0)) stop();
    for (const partition of this.#states.keys()) this.#unload(partition);
  }

  #onState(partition: number, state: StatePartitionState): void {
    if (state === 'gone') this.#unload(partition);
    else if (state === 'loading')
      this.#states.set(
        partition,
        new PartitionState(this.#options.hub, partition, () => this.table, this.#options.cacheBytes),
      );
    else if (this.#isOpen) this.#start(partition);
  }

  #start(partition: number): void {
    const state = this.#states.get(partition)!;
    this.#trackDevices(state);
    this.#serving.set(partition, new Coordinator(state, this.#options));
    for (const listener of this.#listeners) listener(partition, state.store.groups);
  }

  #trackDevices(state: PartitionState): void {
    const { partition, holders, store } = state;
    const { devices } = this.#options;
    const connected = [...holders].flatMap(([clientId, holder]) =>
      holder.user.inProcess ? [] : [[clientId, arrivalOf(holder)] as const],
    );
    void this.#handover.begin(partition, devices.load(partition, store, connected, 'unknown'));
    state.onHolderChange = (clientId, ended, started) => {
      if (ended !== undefined) devices.disconnected(clientId, ended.departure ?? { reason: 'unknown' });
      if (started?.user.inProcess === false) devices.connected(clientId, arrivalOf(started), partition);
    };
  }

  #unload(partition: number): void {
    if (this.#serving.has(partition)) {
      this.#options.devices.unload(partition);
      this.#handover.end(partition);
    }
    const state = this.#states.get(partition);
    if (state !== undefined) state.isLoaded = false;
    this.#states.delete(partition);
    this.#serving.get(partition)?.close();
    if (this.#serving.delete(partition))
      for (const listener of this.#listeners) listener(partition, undefined);
  }

  #serve<Name extends keyof CoordinatorMethods>(name: Name): () => void {
    const handler = async (
      { leaderEpoch, body }: CoordinatorRequest<CoordinatorMethods[Name][0]>,
      from: PeerIdentity,
    ) => {
      const partition = this.table.partitionOf(body.clientId);
      const coordinator = this.#serving.get(partition);
      // Write sequences are not stored, so a delayed write must not be accepted in a later leader epoch.
      if (coordinator === undefined || leaderEpoch !== this.table.epochOf(partition)) return undefined;
      const handlers: CoordinatorHandlers = coordinator;
      try {
        const reply = await handlers[name](body, from);
        // After an unload, the state may lack a write that commits under the next leader.
        return coordinator.state.isLoaded ? reply : undefined;
      } catch (error) {
        coordinator.report(body.clientId, error);
        return undefined;
      }
    };
    return this.#options.multiNode.peers.handle(peerMethod(name), handler);
  }
}

function arrivalOf({ nodeId, user, origin }: Holder): Arrival {
  const { address, listener, protocol, connectedAtMs } = origin ?? {};
  return { user: userOf(user), address, listener, protocol: protocol || undefined, nodeId, connectedAtMs };
}
