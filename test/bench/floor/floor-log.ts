// Group commit with the least work: one O_DSYNC write at a time, into a file that needs no metadata updates.
import { constants, fdatasyncSync, openSync, read, write, writeSync } from 'node:fs';

const FILE_BYTES = 256 << 20;
/** More than the generators keep in flight. */
const GROUP_BYTES = 8 << 20;

export class FloorLog {
  readonly #file: number;
  #open = Buffer.allocUnsafeSlow(GROUP_BYTES);
  #spare = Buffer.allocUnsafeSlow(GROUP_BYTES);
  #length = 0;
  #writePosition = 0;
  #readPosition = 0;
  #waiting: (() => void)[] = [];
  #isBusy = false;
  /** Receives each durable group. The bytes are valid only during the call. */
  onFlushed: (bytes: Buffer) => void = () => {};

  constructor(path: string) {
    this.#file = openSync(path, constants.O_RDWR | constants.O_CREAT | constants.O_DSYNC);
    // Small writes keep the page cache's units small, as an append-only log does.
    const zeros = Buffer.alloc(64 << 10);
    const plain = openSync(path, 'r+');
    for (let at = 0; at < FILE_BYTES; at += zeros.length) writeSync(plain, zeros, 0, zeros.length, at);
    fdatasyncSync(plain);
  }

  append(bytes: Buffer, onDurable: () => void): void {
    this.#open.set(bytes, this.#length);
    this.#length += bytes.length;
    this.#waiting.push(onDurable);
    if (!this.#isBusy) setImmediate(() => this.#flush());
    this.#isBusy = true;
  }

  /** Fills `target` with the file's next bytes. */
  readNext(target: Buffer, onRead: () => void): void {
    if (this.#readPosition + target.length > FILE_BYTES) this.#readPosition = 0;
    read(this.#file, target, 0, target.length, this.#readPosition, onRead);
    this.#readPosition += target.length;
  }

  #flush(): void {
    const bytes = this.#open.subarray(0, this.#length);
    const waiting = this.#waiting;
    [this.#open, this.#spare] = [this.#spare, this.#open];
    this.#length = 0;
    this.#waiting = [];
    if (this.#writePosition + bytes.length > FILE_BYTES) this.#writePosition = 0;
    write(this.#file, bytes, 0, bytes.length, this.#writePosition, (error) => {
      if (error !== null) throw error;
      this.#isBusy = this.#length > 0;
      if (this.#isBusy) this.#flush();
      this.onFlushed(bytes);
      for (const onDurable of waiting) onDurable();
    });
    this.#writePosition += bytes.length;
  }
}
