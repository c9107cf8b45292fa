// Checks the reference tables of MQTT against the source. test/docs/reference.test.ts checks that the pages hold them.
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { PACKET_TYPE } from '../../../protocols/mqtt/packets/framing.ts';
import { REASON } from '../../../protocols/mqtt/reason-codes.ts';
import {
  handledPackets,
  hookOnlyReasons,
  PACKETS,
  packetTable,
  propertyTable,
  reasonTable,
} from './coverage-tables.ts';

describe('packets', () => {
  it('are all documented', () => {
    expect(Object.keys(PACKETS)).toEqual(Object.keys(PACKET_TYPE));
  });

  it('from clients have handlers', () => {
    const clientPackets = Object.entries(PACKETS).filter(([, { from }]) => from !== 'hub');
    expect(clientPackets.map(([name]) => name).sort()).toEqual(handledPackets().sort());
  });
});

it('every reason code is used, except those that only hooks return', () => {
  const sources = readdirSync('protocols/mqtt', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts') && name !== 'reason-codes.ts')
    // A bridge reads the codes of another broker.
    .filter((name) => !name.startsWith('bridge/'))
    .map((name) => readFileSync(`protocols/mqtt/${name}`, 'utf8').replace(/^ +\[REASON\..*$/gm, ''))
    .join('\n');
  const unused = Object.keys(REASON).filter((name) => !new RegExp(`REASON\\.${name}\\b`).test(sources));
  // Only clients send this code.
  expect(unused.filter((name) => name !== 'DISCONNECT_WITH_WILL')).toEqual(hookOnlyReasons());
});

it('every documented limit is a configuration key', () => {
  const keys = new Set(
    [...readFileSync('docs/reference/configuration.md', 'utf8').matchAll(/^\| `([^`]+)`/gm)].map(
      ([, key]) => key!,
    ),
  );
  const named = [
    ...`${packetTable()}${propertyTable()}${reasonTable()}`.matchAll(
      /`((?:mqtt\.[a-z]+_|topics\.|\[\[)[^`]+)`/g,
    ),
  ];
  expect(named.length).toBeGreaterThan(20);
  expect(named.map(([, key]) => key!).filter((key) => !keys.has(key))).toEqual([]);
});
