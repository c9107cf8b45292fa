// The interface between the roaming MQTT workloads and a cluster, simulated or real.
import type { Timer } from '../../protocols/port/index.ts';
import type { SeededRandom } from '../simulation/random.ts';
import type { Outages } from './outages.ts';

export interface Transport {
  write(bytes: Buffer): void;
  /** Closes the sending side. */
  end(): void;
}

export interface TransportEvents {
  onData(bytes: Buffer): void;
  onClose(): void;
}

export interface Environment {
  readonly nodeIds: readonly number[];
  readonly random: SeededRandom;
  readonly outages: Outages;
  open(nodeId: number, events: TransportEvents): Transport;
  createTopic(topic: string, partitions: number): Promise<unknown>;
  nowMs(): number;
  setTimer(delayMs: number, callback: () => void): Timer;
  /** Waits before a retry, for at most `delayMs`. */
  backOff(delayMs: number): Promise<void>;
  /** Waits until `findProblem` returns undefined, and fails with its result after a minute. */
  until(findProblem: () => string | undefined): Promise<void>;
  trace(message: string): void;
  fail(error: unknown): void;
}

export interface RoamingWorkload {
  /** Each is called repeatedly while faults are injected. */
  readonly clients: readonly (() => Promise<void>)[];
  /** The number of messages that have been checked. */
  progress(): number;
  /** Checks the outcome on the recovered cluster, and disconnects the clients. */
  verify(): Promise<void>;
}

export type RoamingFactory = (environment: Environment) => Promise<RoamingWorkload>;
