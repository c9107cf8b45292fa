// The private handle from a running hub to its port, for the aedes adapter.
import type { Hub, MessagingDirectory } from '../../protocols/port/index.ts';

export interface Port {
  readonly hub: Hub;
  readonly messaging: MessagingDirectory;
}

/** A property rather than a WeakMap, so that it survives `{ ...polylog }`. */
const PORT = Symbol('port');

export function withPort<Target extends object>(target: Target, port: Port): Target {
  return { ...target, [PORT]: port };
}

/** @throws TypeError if the object does not come from `startPolylog` or `startTestPolylog` */
export function portOf(polylog: object): Port {
  const port = (polylog as { readonly [PORT]?: Port } | undefined)?.[PORT];
  if (port === undefined) throw new TypeError('Expected a running hub, as in `await startPolylog()`.');
  return port;
}
