// A prompt subscriber. All its packets have one length, so it only counts bytes and copies packet IDs.
import type { Socket } from 'node:net';
import { PACKET_ID_AT, PAYLOAD } from './rows.ts';

const PUBLISH = 0x30;
const PUBACK_HEAD = 0x4002_0000;

export class Screen {
  readonly group: number;
  readonly #socket: Socket;
  readonly #qos: 0 | 1;
  readonly #packetBytes: number;
  #bytes = 0;
  #lastByte = 0;
  #heardAtMs = 0;
  #silenceMs = 0;

  constructor(socket: Socket, group: number, qos: 0 | 1) {
    this.group = group;
    this.#socket = socket;
    this.#qos = qos;
    this.#packetBytes = PACKET_ID_AT + 2 * qos + PAYLOAD.length;
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
  }

  get received(): number {
    return Math.floor(this.#bytes / this.#packetBytes);
  }

  get longestSilenceMs(): number {
    return Math.max(this.#silenceMs, performance.now() - this.#heardAtMs);
  }

  startTiming(): void {
    this.#heardAtMs = performance.now();
    this.#silenceMs = 0;
  }

  #onData(chunk: Buffer): void {
    this.#silenceMs = this.longestSilenceMs;
    this.#heardAtMs = performance.now();
    const firstByte = chunk[this.#nextPositionOf(0)];
    if (firstByte !== undefined && firstByte !== (PUBLISH | (this.#qos << 1)))
      throw new Error(`A screen received a packet that starts with ${firstByte}, instead of a PUBLISH.`);
    if (this.#qos === 1) this.#acknowledge(chunk);
    this.#bytes += chunk.length;
  }

  /** The first position in the new chunk that holds this byte of a packet. */
  #nextPositionOf(packetByte: number): number {
    return (packetByte + this.#packetBytes - (this.#bytes % this.#packetBytes)) % this.#packetBytes;
  }

  #acknowledge(chunk: Buffer): void {
    const first = this.#nextPositionOf(PACKET_ID_AT + 1);
    const replies = Buffer.allocUnsafe(4 * Math.ceil(Math.max(0, chunk.length - first) / this.#packetBytes));
    for (let at = first, to = 0; at < chunk.length; at += this.#packetBytes, to += 4)
      replies.writeInt32BE(PUBACK_HEAD | ((at > 0 ? chunk[at - 1]! : this.#lastByte) << 8) | chunk[at]!, to);
    this.#lastByte = chunk.at(-1)!;
    if (replies.length > 0) this.#socket.write(replies);
  }
}
