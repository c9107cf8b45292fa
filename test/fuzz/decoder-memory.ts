// Measures the memory retained by large decoded requests and prints one JSON line for each. Runs as a separate process
// because GC is fast on a small heap. Requires --expose-gc and --single-threaded. The argument is the allowed retained
// bytes per request byte; measurements above it are repeated.

import { WireError } from '../../protocols/kafka/wire/errors.ts';
import type { Message } from '../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields } from '../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../protocols/kafka/wire/writer.ts';
import { goldenRequests } from './golden-requests.ts';

const ATTEMPTS = 4;
const RETAINED_PER_BYTE = Number(process.argv[2]);
const ELEMENTS = 1_500;
/** Byte positions that may hold the length of a message's first array. */
const LENGTH_POSITIONS = [4];
const ZERO_FILLED_BYTES = 96 * 1024;

Error.stackTraceLimit = 0;
const collectGarbage = globalThis.gc;
if (collectGarbage === undefined) throw new Error('Run this script with --expose-gc.');

/** Keeps the decoded value reachable during a measurement. */
const kept: unknown[] = [];

function measure(request: string, message: Message<Fields>, version: number, bytes: Buffer): void {
  // Warm up, so that compilation is not measured.
  const isAccepted = decode(message, version, bytes) !== undefined;
  let retainedBytes = Number.POSITIVE_INFINITY;
  // V8's own allocations add noise, so take the minimum of several attempts.
  for (let attempt = 0; attempt < ATTEMPTS && retainedBytes > RETAINED_PER_BYTE * bytes.length; attempt++)
    retainedBytes = Math.min(retainedBytes, measureOnce(message, version, bytes));
  process.stdout.write(
    `${JSON.stringify({ request, requestBytes: bytes.length, retainedBytes, isAccepted })}\n`,
  );
}

function measureOnce(message: Message<Fields>, version: number, bytes: Buffer): number {
  collectGarbage?.();
  const before = process.memoryUsage();
  kept.push(decode(message, version, bytes));
  collectGarbage?.();
  const after = process.memoryUsage();
  kept.pop();
  return after.heapUsed - before.heapUsed + after.arrayBuffers - before.arrayBuffers;
}

/** Returns undefined if the request is rejected. */
function decode(message: Message<Fields>, version: number, bytes: Buffer): unknown {
  try {
    return message.read(new WireReader(bytes), version);
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    return undefined;
  }
}

/** Only the latest version of each request is measured. */
const requests = goldenRequests();
const latest = requests.filter(
  ({ message, version }) => !requests.some((other) => other.message === message && other.version > version),
);

for (const { message, version, bytes } of latest) {
  const value: Readonly<Record<string, unknown>> = message.read(new WireReader(bytes), version);
  for (const [name, list] of Object.entries(value)) {
    if (!Array.isArray(list) || list.length === 0) continue;
    const writer = new WireWriter();
    const many = { ...value, [name]: Array.from({ length: ELEMENTS }, () => list[0]) };
    message.write(writer, version, many);
    measure(
      `${message.name} ${version}: ${name} × ${ELEMENTS}`,
      message,
      version,
      Buffer.from(writer.take()),
    );
  }
  for (const position of LENGTH_POSITIONS) {
    const zeros = Buffer.alloc(ZERO_FILLED_BYTES);
    zeros.writeInt32BE(ZERO_FILLED_BYTES / 4, position);
    measure(`${message.name} ${version}: a length at ${position}, then zeros`, message, version, zeros);
  }
}
