// Parses Mosquitto's JSON broker tests: packets to send, packets to expect, and whether the connection must close.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Sequence {
  /** File, group and name. */
  readonly name: string;
  readonly version: 3 | 4 | 5;
  /** Whether to send CONNECT before the steps. */
  readonly connects: boolean;
  readonly mustEnd: boolean;
  readonly steps: readonly Step[];
}

export type Step =
  | { readonly kind: 'send'; readonly bytes: Buffer }
  /** The expected packets, concatenated. */
  | { readonly kind: 'receive'; readonly bytes: Buffer }
  /** Another client publishes. */
  | { readonly kind: 'publish'; readonly topic: string; readonly payload: string; readonly qos: 0 | 1 | 2 };

interface GroupInFile {
  readonly group: string;
  readonly tests: readonly TestInFile[];
}

interface TestInFile {
  readonly name: string;
  readonly ver?: 3 | 4 | 5;
  readonly connect?: boolean;
  readonly expect_disconnect?: boolean;
  readonly msgs: readonly MessageInFile[];
}

interface MessageInFile {
  readonly type: 'send' | 'recv' | 'publish';
  readonly payload: string;
  readonly topic?: string;
  readonly qos?: 0 | 1 | 2;
}

/** The sequence files belong to Mosquitto and are not part of this repository. */
export const sequencesDirectory = process.env['POLYLOG_MQTT_SEQUENCES'] ?? '';

export function readSequences(directory: string): Sequence[] {
  const files = readdirSync(directory).filter((name) => name.endsWith('.json'));
  return files.sort().flatMap((file) => {
    const groups = JSON.parse(readFileSync(join(directory, file), 'utf8')) as readonly GroupInFile[];
    return groups.flatMap(({ group, tests }) =>
      tests.map((test) => ({
        name: `${file.slice(0, -'.json'.length)} | ${group.replace(/\s+/g, ' ').trim()} | ${test.name}`,
        version: test.ver ?? 4,
        connects: test.connect ?? true,
        mustEnd: test.expect_disconnect ?? true,
        steps: test.msgs.map(stepOf),
      })),
    );
  });
}

function stepOf({ type, payload, topic = '', qos = 0 }: MessageInFile): Step {
  if (type === 'publish') return { kind: 'publish', topic, payload, qos };
  return {
    kind: type === 'send' ? 'send' : 'receive',
    bytes: Buffer.from(payload.replace(/\s/g, ''), 'hex'),
  };
}
