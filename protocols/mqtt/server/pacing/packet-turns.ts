// Makes packets that change subscriptions wait for their user's turn, and splits a large SUBSCRIBE over several turns.

import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { ConnectedClient, HandlerResult } from '../../client.ts';

/** A portion ends with the filter that reaches either limit. */
const PORTION_FILTERS = 1000;
const PORTION_CHARACTERS = 32 * 1024;

const admittedClients = new WeakSet<ConnectedClient>();

/** Returns a promise if the packet must be deferred. It is then admitted when it is handled again. */
export function awaitTurn(client: ConnectedClient): HandlerResult {
  if (admittedClients.delete(client)) return undefined;
  return yieldIfDue('requests', client.session.owner)?.then(() => admittedClients.add(client));
}

/** The requests from `start` on that are handled in one turn. */
export function nextPortion<Request extends { readonly filter: string }>(
  requests: readonly Request[],
  start: number,
): readonly Request[] {
  const endMax = Math.min(requests.length, start + PORTION_FILTERS);
  let end = start;
  for (let characters = 0; end < endMax && characters < PORTION_CHARACTERS; end++)
    characters += requests[end]!.filter.length;
  return requests.slice(start, end);
}
