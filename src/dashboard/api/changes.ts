// Sends changes. A change without an answer may have been made, and its error says so.
import { withQuery } from '../state/route.ts';
import { ApiError, query } from './client.ts';

export interface ChangeOptions {
  /** Tells the user what may have happened if no answer arrives. */
  doubt?: string;
}

export interface CommitOptions extends ChangeOptions {
  /** The count that the question stated. The hub refuses the change if it has grown. */
  confirmed?: number;
}

/** Sends a destructive change. Only a confirmed question receives one; see `Confirmation` and `Confirm`. */
export type Commit = <T>(method: string, url: string, body?: object, options?: CommitOptions) => Promise<T>;

export interface PendingChange {
  readonly doubt: string;
  readonly answer: Promise<unknown>;
}

/** The changes that await their answer, oldest first. */
export const pendingChanges = new Set<PendingChange>();

/** Sends a change that needs no question. */
export function send<T>(
  method: string,
  url: string,
  body?: object,
  { doubt = 'The change may have been made.' }: ChangeOptions = {},
): Promise<T> {
  const answer = query<T>(method, url, body)
    .catch((error: unknown) => {
      throw isUnanswered(error) ? new ApiError(0, `The hub has not answered. ${doubt}`) : error;
    })
    .finally(() => pendingChanges.delete(change));
  const change = { doubt, answer };
  pendingChanges.add(change);
  return answer;
}

/** @param includesNew whether the user has also confirmed whatever arrives meanwhile */
export function createCommit(includesNew: boolean): Commit {
  return (method, url, body, { confirmed, ...options } = {}) =>
    send(method, withQuery(url, { confirmed: includesNew ? undefined : confirmed }), body, options);
}

const isUnanswered = (error: unknown): boolean => error instanceof ApiError && error.status === 0;

/** Whether the hub has refused a change because it exceeds what was confirmed. */
export const isOutgrown = (error: unknown): boolean => error instanceof ApiError && error.status === 412;
