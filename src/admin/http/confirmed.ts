// Lets the request for a destructive action state how much its sender has confirmed.
import * as z from 'zod';
import { AdminError } from './errors.ts';
import { integerQuery } from './schemas.ts';

/** @param noun the things that the action affects, in the plural */
export function confirmedQuery(noun: string) {
  const description = `Gives \`precondition_failed\` and changes nothing if there are more ${noun} than this.`;
  return z.object({ confirmed: integerQuery(0, Number.MAX_SAFE_INTEGER, description) });
}

export interface Confirmed {
  readonly confirmed?: number | undefined;
}

/**
 * @param measure is called only if the request has a limit
 * @throws AdminError `precondition_failed`
 */
export async function requireConfirmed(
  { confirmed }: Confirmed,
  measure: () => number | Promise<number>,
): Promise<void> {
  if (confirmed === undefined) return;
  const current = await measure();
  if (current > confirmed)
    throw new AdminError(
      'precondition_failed',
      `the count has grown from ${confirmed} to ${current}, so nothing was changed`,
      { field: 'confirmed', hint: 'confirm the new count, or omit it' },
    );
}
