// Types and helpers for the contract test's request tables.
import type { AdminFixture, Call } from '../admin-fixture.ts';

export interface ValidCall extends Call {
  /** Default: 200. */
  readonly status?: number;
  /** The response's content type. Default: JSON. */
  readonly type?: string;
}

export interface InvalidCall extends Call {
  readonly rejected: readonly [status: number, code: string, field?: string];
}

export interface RouteCalls {
  /** At least one call. Calls run in order. */
  readonly valid: readonly (ValidCall | string)[];
  readonly invalid: readonly InvalidCall[];
}

/** Keys are method and path as in the document: `GET /api/v1/topics/{topic}`. */
export interface Area {
  /** Runs as an admin of a hub with security enabled. */
  readonly isSecured?: boolean;
  prepare?(admin: AdminFixture): Promise<void>;
  /** Runs before each case of the area, to renew state that expires. */
  renew?(admin: AdminFixture): Promise<void>;
  readonly routes: Readonly<Record<string, RouteCalls>>;
}

export function rejected(path: string, ...expected: InvalidCall['rejected']): InvalidCall {
  return { path, rejected: expected };
}

/** Invalid pagination parameters, which every list route rejects. */
export function invalidPaging(path: string): InvalidCall[] {
  return [
    rejected(`${path}?limit=0`, 400, 'invalid_request', 'limit'),
    rejected(`${path}?limit=1001`, 400, 'invalid_request', 'limit'),
    rejected(`${path}?limit=x`, 400, 'invalid_request', 'limit'),
    rejected(`${path}?limit=`, 400, 'invalid_request', 'limit'),
    rejected(`${path}?limit=1&limit=2`, 400, 'invalid_request', 'limit'),
    rejected(`${path}?cursor=*`, 400, 'invalid_request', 'cursor'),
    rejected(`${path}?serach=x`, 400, 'invalid_request', 'serach'),
  ];
}
