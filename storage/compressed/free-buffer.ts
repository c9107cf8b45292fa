// Frees a buffer without waiting for the garbage collector. The zstd library returns a new buffer from every call, and
// V8 answers each 8 to 64 MiB of such garbage with a full collection, which stops the thread for milliseconds.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** `ArrayBuffer.prototype.transfer`, which detaches the buffer. */
type Transfer = (this: ArrayBufferLike, byteLength: number) => unknown;

let transfer: Transfer | undefined;

/** Leaves `bytes` and every other view of its memory empty. Ignores a view of part of an allocation, such as Node's pool. */
export function freeBuffer(bytes: Buffer): void {
  if (bytes.length === 0 || bytes.length !== bytes.buffer.byteLength) return;
  transfer ??= loadTransfer();
  transfer?.call(bytes.buffer, 0);
}

/** Node 20 has the method only in contexts that are created while a flag is set. */
function loadTransfer(): Transfer | undefined {
  const builtIn: Transfer | undefined = Reflect.get(ArrayBuffer.prototype, 'transfer');
  if (builtIn !== undefined) return builtIn;
  setFlagsFromString('--harmony-rab-gsab-transfer');
  const flagged: Transfer | undefined = runInNewContext('ArrayBuffer.prototype.transfer');
  setFlagsFromString('--no-harmony-rab-gsab-transfer');
  return flagged;
}
