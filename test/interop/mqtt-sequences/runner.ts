// Runs one sequence against a broker. A `strict` match is byte for byte. A `lenient` match ignores CONNACK properties,
// and treats any DISCONNECT, failing CONNACK or close as the same rejection.
import { RawConnection, variableByteInteger } from '../../helpers/raw-connection.ts';
import type { Sequence, Step } from './sequences.ts';

export type Outcome =
  | { readonly kind: 'strict' | 'lenient' }
  | { readonly kind: 'other'; readonly expected: string; readonly actual: string };

const CONNACK = 0x20;
const DISCONNECT = 0xe0;
const PINGREQ = Buffer.from('c000', 'hex');
const PINGRESP = Buffer.from('d000', 'hex');

let clients = 0;

export async function runSequence(sequence: Sequence, port: number): Promise<Outcome> {
  const connection = await RawConnection.open(port);
  try {
    if (sequence.connects) await openSession(connection, sequence.version);
    let lenient = false;
    for (const step of sequence.steps) {
      const outcome = await runStep(step, connection, port);
      if (outcome.kind === 'other') return outcome;
      lenient ||= outcome.kind === 'lenient';
    }
    const end = await (sequence.mustEnd ? expectClose(connection) : expectOpen(connection));
    return lenient && end.kind === 'strict' ? { kind: 'lenient' } : end;
  } finally {
    connection.destroy();
  }
}

async function runStep(step: Step, connection: RawConnection, port: number): Promise<Outcome> {
  if (step.kind === 'send') connection.send(step.bytes);
  else if (step.kind === 'publish') await publishOnce(port, step);
  else return receive(connection, step.bytes);
  return { kind: 'strict' };
}

async function receive(connection: RawConnection, bytes: Buffer): Promise<Outcome> {
  let lenient = false;
  for (let start = 0; start < bytes.length;) {
    const end = start + 2 + bytes.readUInt8(start + 1);
    const expected = bytes.subarray(start, end);
    const actual = await connection.next();
    if (typeof actual === 'string' || !actual.equals(expected)) {
      if (!matchesLeniently(expected, actual))
        return { kind: 'other', expected: expected.toString('hex'), actual: format(actual) };
      lenient = true;
    }
    start = end;
  }
  return { kind: lenient ? 'lenient' : 'strict' };
}

function matchesLeniently(expected: Buffer, actual: Buffer | string): boolean {
  const rejected = actual === 'end' || (typeof actual !== 'string' && isRejection(actual));
  if (expected[0] === DISCONNECT) return rejected;
  if (expected[0] !== CONNACK) return false;
  if (expected[3] !== 0) return rejected;
  return (
    typeof actual !== 'string' &&
    actual[0] === CONNACK &&
    actual[2] === expected[2] &&
    actual[3] === expected[3]
  );
}

/** Byte 3 of CONNACK is its code in every version. */
const isRejection = (packet: Buffer): boolean =>
  packet[0] === DISCONNECT || (packet[0] === CONNACK && packet[3] !== 0);

async function expectClose(connection: RawConnection): Promise<Outcome> {
  for (let lenient = false; ; lenient = true) {
    const actual = await connection.next();
    if (actual === 'end') return { kind: lenient ? 'lenient' : 'strict' };
    if (actual === 'nothing' || !isRejection(actual))
      return { kind: 'other', expected: 'end', actual: format(actual) };
  }
}

async function expectOpen(connection: RawConnection): Promise<Outcome> {
  connection.send(PINGREQ);
  const actual = await connection.next();
  if (typeof actual !== 'string' && actual.equals(PINGRESP)) return { kind: 'strict' };
  return { kind: 'other', expected: 'PINGRESP', actual: format(actual) };
}

const format = (actual: Buffer | string): string =>
  typeof actual === 'string' ? actual : actual.toString('hex');

async function openSession(connection: RawConnection, version: 3 | 4 | 5): Promise<void> {
  clients += 1;
  connection.send(connectBytes(`sequence-${clients}`, version));
  const connack = await connection.next();
  if (typeof connack === 'string' || connack[0] !== CONNACK || connack[3] !== 0)
    throw new Error(`CONNECT failed: ${format(connack)}`);
}

function connectBytes(clientId: string, version: 3 | 4 | 5): Buffer {
  const name = version === 3 ? 'MQIsdp' : 'MQTT';
  // Clean start, 60 s keep alive and, in MQTT 5, no properties.
  const levels = Buffer.from([version, 2, 0, 60, ...(version === 5 ? [0] : [])]);
  const body = Buffer.concat([prefixed(name), levels, prefixed(clientId)]);
  return Buffer.concat([Buffer.from([0x10]), variableByteInteger(body.length), body]);
}

function prefixed(text: string): Buffer {
  const bytes = Buffer.from(text);
  return Buffer.concat([Buffer.from([bytes.length >> 8, bytes.length & 255]), bytes]);
}

/** Publishes from a separate client and completes the QoS flow. */
async function publishOnce(port: number, step: Extract<Step, { kind: 'publish' }>): Promise<void> {
  const connection = await RawConnection.open(port);
  await openSession(connection, 4);
  const identifier = Buffer.from(step.qos === 0 ? [] : [0, 1]);
  const body = Buffer.concat([prefixed(step.topic), identifier, Buffer.from(step.payload)]);
  connection.send(
    Buffer.concat([Buffer.from([0x30 | (step.qos << 1)]), variableByteInteger(body.length), body]),
  );
  if (step.qos > 0) await connection.next();
  if (step.qos === 2) {
    connection.send(Buffer.from('62020001', 'hex'));
    await connection.next();
  }
  // At QoS 0, the PINGRESP confirms that the PUBLISH was processed.
  connection.send(PINGREQ);
  await connection.next();
  connection.destroy();
}
