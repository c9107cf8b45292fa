// The floor of the production rows: a server in one Node thread that flushes its input and then responds. It has no
// checks, checksums, index, partitions or sessions, and understands only what the generators in ../load/ send.
// `floor-server.ts kafka|mqtt FILE` prints its port.
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { FloorLog } from './floor-log.ts';

const [protocol, path] = process.argv.slice(2);
const log = new FloorLog(path!);

/** Handles the complete messages at the start of `bytes`, and returns their length. */
type Serve = (socket: Socket, bytes: Buffer) => number;

const MQTT = { CONNECT: 1, PUBLISH: 3, SUBSCRIBE: 8 };
const subscribers = new Set<Socket>();

/** Packets are shorter than 128 bytes, and publishes have QoS 1. */
const serveMqtt: Serve = (socket, bytes) => {
  const acknowledgements: number[] = [];
  let at = 0;
  for (; at + 2 <= bytes.length && at + 2 + bytes[at + 1]! <= bytes.length; at += 2 + bytes[at + 1]!) {
    const type = bytes[at]! >> 4;
    if (type === MQTT.PUBLISH) {
      bytes[at]! &= ~1; // a live delivery has no RETAIN flag
      const packetIdAt = at + 4 + bytes[at + 3]!;
      acknowledgements.push(0x40, 2, bytes[packetIdAt]!, bytes[packetIdAt + 1]!);
    } else if (type === MQTT.CONNECT) socket.write(Buffer.from([0x20, 2, 0, 0]));
    else if (type === MQTT.SUBSCRIBE) {
      subscribers.add(socket.once('close', () => subscribers.delete(socket)));
      socket.write(Buffer.from([0x90, 3, 0, 1, 1]));
    }
  }
  if (acknowledgements.length > 0)
    log.append(at === bytes.length ? bytes : bytes.subarray(0, at), () =>
      socket.write(Buffer.from(acknowledgements)),
    );
  return at;
};

const KAFKA = { PRODUCE: 0, FETCH: 1, METADATA: 3 };
/** The generator reads zeros as an unnamed topic without errors. This is the size of a Produce response. */
const SUCCESS = responseOf(64);
const METADATA = responseOf(64);
METADATA.writeUInt32BE(1, 31); // one partition
/** A Fetch response holds one batch that stands for as many 100-byte records as fit in it. */
const FETCHED = responseOf(1 << 20);
const FETCHED_RECORDS = Math.floor(FETCHED.length / 110);
const BATCH_AT = 70;
/** The distance of a Fetch request's offset from its end. */
const OFFSET_FROM_END = 26;

function responseOf(length: number): Buffer {
  const response = Buffer.alloc(length);
  response.writeUInt32BE(length - 4);
  return response;
}

function sendFetched(socket: Socket, offset: bigint): void {
  log.readNext(FETCHED.subarray(BATCH_AT), () => {
    FETCHED.writeUInt32BE(1, 18); // one topic
    FETCHED.writeUInt32BE(FETCHED.length - BATCH_AT, BATCH_AT - 4);
    FETCHED.writeBigUInt64BE(offset, BATCH_AT);
    FETCHED.writeUInt32BE(FETCHED.length - BATCH_AT - 12, BATCH_AT + 8);
    FETCHED.writeUInt32BE(FETCHED_RECORDS - 1, BATCH_AT + 23);
    socket.write(FETCHED);
  });
}

const serveKafka: Serve = (socket, bytes) => {
  const responses: Buffer[] = [];
  let at = 0;
  while (at + 4 <= bytes.length) {
    const end = at + 4 + bytes.readUInt32BE(at);
    if (end > bytes.length) break;
    const api = bytes.readUInt16BE(at + 4);
    if (api === KAFKA.PRODUCE) responses.push(SUCCESS);
    else if (api === KAFKA.FETCH) sendFetched(socket, bytes.readBigUInt64BE(end - OFFSET_FROM_END));
    else socket.write(api === KAFKA.METADATA ? METADATA : SUCCESS);
    at = end;
  }
  if (responses.length > 0) log.append(bytes.subarray(0, at), () => socket.write(Buffer.concat(responses)));
  return at;
};

const serve = protocol === 'mqtt' ? serveMqtt : serveKafka;
log.onFlushed = (bytes) => {
  if (subscribers.size === 0) return;
  const copy = Buffer.from(bytes);
  for (const subscriber of subscribers) subscriber.write(copy);
};

const server = createServer({ noDelay: true }, (socket) => {
  let rest: Buffer | undefined;
  socket.on('error', () => undefined);
  socket.on('data', (chunk: Buffer) => {
    const bytes = rest === undefined ? chunk : Buffer.concat([rest, chunk]);
    const length = serve(socket, bytes);
    rest = length < bytes.length ? bytes.subarray(length) : undefined;
  });
});
server.listen({ port: 0, host: '127.0.0.1', backlog: 4096 }, () => {
  process.stdout.write(`listening on ${(server.address() as AddressInfo).port}\n`);
});
