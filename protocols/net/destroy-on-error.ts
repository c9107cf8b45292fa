import type { Duplex } from 'node:stream';

/**
 * The listener for a client stream's `error` event, which would otherwise end the process. Most streams have already
 * destroyed themselves, but a TLS socket stays open after an error such as a corrupt record.
 */
export function destroyOnError(this: Duplex): void {
  this.destroy();
}
