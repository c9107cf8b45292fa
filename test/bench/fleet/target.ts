// The system that the fleet benchmark measures.
import type { DeviceOptions } from './device.ts';

export interface Message {
  /** The MQTT topic. */
  readonly topic: string;
  readonly payload: string;
}

/** The application behind the fleet. */
export interface Backend {
  /** Resolves to whether all the messages were acknowledged. */
  send(messages: readonly Message[]): Promise<boolean>;
  /** Writes records that no device subscribes to. */
  sendUnrelated(count: number): Promise<unknown>;
  close(): Promise<void>;
}

/** Running totals, of which only differences have a meaning. */
export interface HeapReport {
  readonly fullCollections: number;
  readonly allocatedBytes: number;
  readonly promotedBytes: number;
}

export interface FleetTarget {
  readonly access: Pick<DeviceOptions, 'ports' | 'tls' | 'loginOf'>;
  /** The running server processes. */
  readonly pids: readonly number[];
  /** @param onMessage receives `readings/#` and `status/#`, in order for each topic */
  openBackend(onMessage: (message: Message) => void): Promise<Backend>;
  /** Undefined unless the hub runs with `heap-report.cjs`. */
  heapReport?(): Promise<HeapReport | undefined>;
  /** Reads a path below `/api/v1/` as the admin. Only a secured hub has it. */
  get?(path: string): Promise<unknown>;
  /** Triggers the periodic save of a broker that keeps its sessions in memory. */
  save?(): Promise<void>;
  /** Ends one node. Resolves to whether it stopped cleanly. */
  stopNode(signal: 'SIGTERM' | 'SIGKILL'): Promise<boolean>;
  /** Starts that node again, and resolves when it is ready. */
  startNode(): Promise<void>;
  close(): Promise<void>;
}
