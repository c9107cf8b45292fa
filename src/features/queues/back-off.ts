// The delay before a failed record is delivered again. Pure: randomness is an argument.
import { backOffMs } from '../../../storage/base/retry-timer.ts';

export interface BackOff {
  /** The delay after the first attempt; 0 turns the back-off off. */
  readonly delayMs: number;
  readonly delayMaxMs: number;
}

/** Jitter lengthens a delay by up to this part, so that records that failed together do not return together. */
const JITTER = 0.25;

/**
 * Doubles with each attempt, and stays within `delayMs` and `delayMaxMs`.
 * @param attempt the number of the failed attempt, from 1
 * @param random uniform in [0, 1)
 */
export function retryDelayMs({ delayMs, delayMaxMs }: BackOff, attempt: number, random: number): number {
  const maxMs = Math.max(delayMs, delayMaxMs / (1 + JITTER));
  const nominalMs = backOffMs({ minMs: delayMs, maxMs }, attempt - 1);
  return Math.min(delayMaxMs, Math.round(nominalMs * (1 + JITTER * random)));
}
