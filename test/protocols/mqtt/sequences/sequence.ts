// A small language for byte-exact packet exchanges over real sockets.
//
//   a> 30 "t" ~ 'x'    connection a sends this packet; the Remaining Length is inserted
//   a< 40 0001         the next packet that a receives, without its Remaining Length
//   a< e0 81 *         the same, matching only a prefix
//   a> raw 30 ff       a sends exactly these bytes
//   a!                 the server closes a without sending another packet
//   a x                the client destroys a
//   a=                 opens a without CONNECT; by default a connection starts a clean session
//
// `"t"` is a length-prefixed string, `'x'` is literal bytes, and `~` is an empty property block in MQTT 5. `{5: 00}`
// applies only to MQTT 5 and `{4: 00}` only to MQTT 3. A final ping on each open connection detects unexpected packets.
import { RawConnection, variableByteInteger } from '../../../helpers/raw-connection.ts';

const TIMEOUT_MS = 10_000;

export type Version = 3 | 4 | 5;

export interface Sequence {
  /** The behaviour and its spec clause. */
  readonly name: string;
  readonly versions: readonly Version[];
  readonly lines: readonly string[];
}

export const ALL: readonly Version[] = [3, 4, 5];
export const BEFORE_5: readonly Version[] = [3, 4];
export const ONLY_5: readonly Version[] = [5];
export const SINCE_4: readonly Version[] = [4, 5];

export const sequence = (name: string, versions: readonly Version[], ...lines: string[]): Sequence => ({
  name,
  versions,
  lines,
});

/** Runs a sequence and returns the first mismatch, if any. */
export async function play(
  { name, lines }: Sequence,
  version: Version,
  port: number,
): Promise<string | undefined> {
  const connections = new Map<string, Wire>();
  const open = async (letter: string): Promise<Wire> => {
    const wire = await Wire.open(port);
    connections.set(letter, wire);
    return wire;
  };
  const runLine = async (line: string): Promise<string | undefined> => {
    const [, letter = '', operator = '', rest = ''] = /^(\w)([>=<!]| x)\s*(.*)$/.exec(line) ?? [];
    if (operator === '=') await open(letter);
    else if (operator === '>' || operator === '<' || operator === '!' || operator === ' x') {
      const wire = connections.get(letter) ?? (await handshake(await open(letter), letter, version));
      if (operator === '>') wire.send(bytesOf(rest, version));
      else if (operator === ' x') wire.destroy();
      else return await wire.expect(operator === '!' ? undefined : rest, version);
    } else throw new Error(`invalid sequence line: ${line}`);
    return undefined;
  };
  try {
    for (const line of lines) {
      const problem = await runLine(line).catch(String);
      if (problem !== undefined) return `${version} ${name}: ${line}: ${problem}`;
    }
    for (const [letter, wire] of connections) {
      if (wire.isClosed) continue;
      wire.send(bytesOf('c0', version));
      const problem = await wire.expect('d0', version).catch(String);
      if (problem !== undefined) return `${version} ${name}: ${letter} at the end: ${problem}`;
    }
    return undefined;
  } finally {
    for (const wire of connections.values()) wire.destroy();
  }
}

async function handshake(wire: Wire, letter: string, version: Version): Promise<Wire> {
  const name = version === 3 ? '"MQIsdp"' : '"MQTT"';
  wire.send(bytesOf(`10 ${name} 0${version} 02 0000 ~ "${letter}"`, version));
  const problem = await wire.expect('20 00 00 *', version);
  if (problem !== undefined) throw new Error(`no CONNACK: ${problem}`);
  return wire;
}

/** Encodes a packet, inserting the Remaining Length unless the text starts with `raw`. */
function bytesOf(text: string, version: Version): Buffer {
  if (text.startsWith('raw ')) return contentOf(text.slice(4), version);
  const bytes = contentOf(text, version);
  return Buffer.concat([bytes.subarray(0, 1), variableByteInteger(bytes.length - 1), bytes.subarray(1)]);
}

function contentOf(text: string, version: Version): Buffer {
  const chosen = text.replaceAll(/\{(\d): ([^}]*)\}/g, (_all, only: string, bytes: string) =>
    (only === '5') === (version === 5) ? bytes : '',
  );
  const parts = [...chosen.matchAll(/"([^"]*)"|'([^']*)'|(~)|([0-9a-f]+)/g)].map(
    ([, prefixed, plain, emptyProperties, hex]) => {
      if (prefixed !== undefined) return stringOf(prefixed);
      if (plain !== undefined) return Buffer.from(plain);
      if (emptyProperties !== undefined) return Buffer.from(version === 5 ? [0] : []);
      return Buffer.from(hex ?? '', 'hex');
    },
  );
  return Buffer.concat(parts);
}

function stringOf(text: string): Buffer {
  const bytes = Buffer.from(text);
  return Buffer.concat([Buffer.from([bytes.length >> 8, bytes.length & 255]), bytes]);
}

/** A connection whose `expect` returns a description of any mismatch. */
class Wire {
  isClosed = false;
  readonly #connection: RawConnection;

  private constructor(connection: RawConnection) {
    this.#connection = connection;
  }

  static async open(port: number): Promise<Wire> {
    return new Wire(await RawConnection.open(port));
  }

  send(bytes: Buffer): void {
    this.#connection.send(bytes);
  }

  destroy(): void {
    this.isClosed = true;
    this.#connection.destroy();
  }

  /** @param text undefined for the end of the connection */
  async expect(text: string | undefined, version: Version): Promise<string | undefined> {
    const packet = await this.#next();
    if (packet === undefined) this.isClosed = true;
    if (text === undefined) return packet === undefined ? undefined : `received ${packet.toString('hex')}`;
    if (packet === undefined) return 'the connection ended';
    const expected = contentOf(text, version);
    const content = contentOfPacket(packet);
    const matches = text.endsWith('*')
      ? content.subarray(0, expected.length).equals(expected)
      : content.equals(expected);
    return matches ? undefined : `received ${packet.toString('hex')}`;
  }

  /** Returns undefined if the connection closed. */
  async #next(): Promise<Buffer | undefined> {
    const packet = await this.#connection.next(TIMEOUT_MS);
    if (packet === 'nothing') throw new Error('timed out waiting for a packet');
    return packet === 'end' ? undefined : packet;
  }
}

/** Strips the Remaining Length. */
function contentOfPacket(packet: Buffer): Buffer {
  let start = 1;
  while ((packet[start] ?? 0) >= 128) start++;
  return Buffer.concat([packet.subarray(0, 1), packet.subarray(start + 1)]);
}
