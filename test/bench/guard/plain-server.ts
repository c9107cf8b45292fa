// The guard's baseline: a minimal Node server that writes its input durably to one file, with group commit, before it
// responds or forwards. `plain-server.ts FILE` prints its port.
//
// A connection starts with six bytes: a mode letter, a flag and a 32-bit length N.
//   A  append: write each frame, then respond with an N-byte frame
//   F  fetch: respond to each frame immediately with an N-byte frame
//   P  publish: write N-byte packets and forward them to S; if the flag is set, send a 4-byte acknowledgement
//   S  subscribe: receive the forwarded packets
import { constants, openSync, writev } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { FrameCounter } from './frames.ts';

const { O_WRONLY, O_CREAT, O_TRUNC, O_DSYNC } = constants;
const HEAD_BYTES = 6;

/** Issues one O_DSYNC write at a time. */
class PlainLog {
  readonly #file: number;
  #waiting: { readonly bytes: Buffer; readonly done: () => void }[] = [];
  #isWriting = false;

  constructor(path: string) {
    this.#file = openSync(path, O_WRONLY | O_CREAT | O_TRUNC | O_DSYNC);
  }

  append(bytes: Buffer, done: () => void): void {
    this.#waiting.push({ bytes, done });
    if (!this.#isWriting) this.#write();
  }

  #write(): void {
    const group = this.#waiting;
    this.#waiting = [];
    this.#isWriting = true;
    const buffers = group.map(({ bytes }) => bytes);
    writev(this.#file, buffers, (error) => {
      if (error !== null) throw error;
      this.#isWriting = false;
      for (const { done } of group) done();
      if (this.#waiting.length > 0 && !this.#isWriting) this.#write();
    });
  }
}

const log = new PlainLog(process.argv[2] ?? 'plain.log');
let subscriber: Socket | undefined;

function serveAppends(socket: Socket, response: Buffer): (chunk: Buffer) => void {
  const frames = new FrameCounter();
  return (chunk) => {
    const completed = frames.push(chunk);
    log.append(chunk, () => {
      if (completed > 0) socket.write(repeated(response, completed));
    });
  };
}

function serveFetches(socket: Socket, response: Buffer): (chunk: Buffer) => void {
  const frames = new FrameCounter();
  return (chunk) => {
    for (let completed = frames.push(chunk); completed > 0; completed--) socket.write(response);
  };
}

function servePublishes(socket: Socket, packetBytes: number, sendsAcks: boolean): (chunk: Buffer) => void {
  const acknowledgement = Buffer.from([0x40, 2, 0, 1]);
  let received = 0;
  return (chunk) => {
    const before = Math.floor(received / packetBytes);
    received += chunk.length;
    const completed = Math.floor(received / packetBytes) - before;
    log.append(chunk, () => {
      subscriber?.write(chunk);
      if (sendsAcks && completed > 0) socket.write(repeated(acknowledgement, completed));
    });
  };
}

function repeated(bytes: Buffer, count: number): Buffer {
  return count === 1 ? bytes : Buffer.concat(Array.from({ length: count }, () => bytes));
}

function frameOf(byteLength: number): Buffer {
  const frame = Buffer.alloc(4 + byteLength, 'x');
  frame.writeUInt32BE(byteLength);
  return frame;
}

function serve(socket: Socket, head: Buffer): (chunk: Buffer) => void {
  const mode = String.fromCharCode(head[0] ?? 0);
  const byteLength = head.readUInt32BE(2);
  if (mode === 'A') return serveAppends(socket, frameOf(byteLength));
  if (mode === 'F') return serveFetches(socket, frameOf(byteLength));
  if (mode === 'P') return servePublishes(socket, byteLength, head[1] === 1);
  subscriber = socket;
  return () => undefined;
}

const server = createServer({ noDelay: true }, (socket) => {
  let head = Buffer.alloc(0);
  let handler: ((chunk: Buffer) => void) | undefined;
  socket.on('error', () => undefined);
  socket.on('data', (chunk) => {
    if (handler !== undefined) {
      handler(chunk);
      return;
    }
    head = Buffer.concat([head, chunk]);
    if (head.length < HEAD_BYTES) return;
    handler = serve(socket, head);
    if (head.length > HEAD_BYTES) handler(head.subarray(HEAD_BYTES));
  });
});
server.listen(0, '127.0.0.1', () => {
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('no TCP address');
  process.stdout.write(`listening on ${address.port}\n`);
});
