// Packs socket bytes and messages into ordered batches, because one postMessage costs about as much as a socket write.
//
// Each entry is a socket ID and a length, both int32, followed by that many bytes. A negative length stands for the next
// item of `chunks` or `messages`.

/** Larger batches gain nothing and keep the other thread waiting. */
const ENTRIES_MAX = 128;
const ENTRY_BYTES_MAX = 32 * 1024;
const CHUNK_BYTES_MAX = 256 * 1024;
/** A larger chunk is transferred in its own buffer. */
const INLINE_BYTES_MAX = 4096;
const HEADER_BYTES = 8;
const NEXT_CHUNK = -1;
const NEXT_MESSAGE = -2;

export interface Batch<Message> {
  readonly entries: ArrayBuffer;
  readonly chunks: readonly ArrayBuffer[];
  readonly messages: readonly Message[];
}

export interface BatchHandler<Message> {
  /** `bytes` may be a view of the whole batch; see {@link detached}. */
  onBytes(id: number, bytes: Buffer): void;
  onMessage(message: Message): void;
}

export function readBatch<Message>(batch: Batch<Message>, handler: BatchHandler<Message>): void {
  const entries = Buffer.from(batch.entries);
  let chunkIndex = 0;
  let messageIndex = 0;
  for (let at = 0; at < entries.length;) {
    const id = entries.readInt32LE(at);
    const length = entries.readInt32LE(at + 4);
    at += HEADER_BYTES;
    if (length === NEXT_MESSAGE) handler.onMessage(batch.messages[messageIndex++]!);
    else if (length === NEXT_CHUNK) handler.onBytes(id, Buffer.from(batch.chunks[chunkIndex++]!));
    else {
      handler.onBytes(id, Buffer.from(batch.entries, at, length));
      at += length;
    }
  }
}

/** Returns the bytes in a buffer of their own. Use it before queueing them, or they would keep their batch alive. */
export function detached(bytes: Buffer): Buffer {
  return bytes.length === bytes.buffer.byteLength ? bytes : joined([bytes], bytes.length);
}

function joined(parts: readonly Buffer[], length: number): Buffer {
  const bytes = Buffer.allocUnsafeSlow(length);
  let at = 0;
  for (const part of parts) at += part.copy(bytes, at);
  return bytes;
}

export class BatchWriter<Message> {
  readonly #post: (batch: Batch<Message>, transfer: ArrayBuffer[]) => void;
  readonly #schedule: (flush: () => void) => void;
  readonly #entries = Buffer.allocUnsafeSlow(ENTRY_BYTES_MAX + HEADER_BYTES + INLINE_BYTES_MAX);
  #length = 0;
  #count = 0;
  #chunks: ArrayBuffer[] = [];
  #chunkBytes = 0;
  #messages: Message[] = [];
  #isScheduled = false;

  /** @param schedule decides when a batch that is not full is posted */
  constructor(
    post: (batch: Batch<Message>, transfer: ArrayBuffer[]) => void,
    schedule: (flush: () => void) => void,
  ) {
    this.#post = post;
    this.#schedule = schedule;
  }

  send(message: Message): void {
    this.#messages.push(message);
    this.#addEntry(0, NEXT_MESSAGE);
  }

  /** Sends a copy of the parts, `length` bytes in total, as one chunk. */
  copyBytes(id: number, parts: readonly Buffer[], length: number): void {
    if (length > INLINE_BYTES_MAX) {
      this.moveBytes(id, joined(parts, length));
      return;
    }
    let at = this.#length + HEADER_BYTES;
    for (const part of parts) {
      this.#entries.set(part, at);
      at += part.length;
    }
    this.#addEntry(id, length);
  }

  /** Sends bytes that the caller no longer uses. A large buffer is transferred without a copy. */
  moveBytes(id: number, bytes: Buffer): void {
    if (bytes.length <= INLINE_BYTES_MAX) {
      this.copyBytes(id, [bytes], bytes.length);
      return;
    }
    this.#chunks.push(detached(bytes).buffer as ArrayBuffer);
    this.#chunkBytes += bytes.length;
    this.#addEntry(id, NEXT_CHUNK);
  }

  flush(): void {
    if (this.#count === 0) return;
    const entries = this.#entries.buffer.slice(0, this.#length) as ArrayBuffer;
    const batch = { entries, chunks: this.#chunks, messages: this.#messages };
    this.#length = 0;
    this.#count = 0;
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#messages = [];
    this.#post(batch, [entries, ...batch.chunks]);
  }

  #addEntry(id: number, length: number): void {
    this.#entries.writeInt32LE(id, this.#length);
    this.#entries.writeInt32LE(length, this.#length + 4);
    this.#length += HEADER_BYTES + Math.max(length, 0);
    this.#count++;
    if (this.#count >= ENTRIES_MAX || this.#length >= ENTRY_BYTES_MAX || this.#chunkBytes >= CHUNK_BYTES_MAX)
      this.flush();
    else if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#schedule(this.#flushScheduled);
    }
  }

  readonly #flushScheduled = (): void => {
    this.#isScheduled = false;
    this.flush();
  };
}
