// Checks the reference tables of MQTT against the source. test/docs/reference.test.ts checks that the pages hold them.
import { readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { REASON } from '../../../protocols/mqtt/reason-codes.ts';
import { HANDLERS } from '../../../protocols/mqtt/server/handlers/handlers.ts';
import { PACKET_TYPE } from '../../../protocols/mqtt/wire/packets/framing.ts';
import { hookOnlyReasons, reasonTable } from './coverage-tables.ts';

it('every packet that a client may send after CONNECT has a handler', () => {
  const unhandled = Object.keys(PACKET_TYPE).filter((type) => !HANDLERS.some(({ name }) => name === type));
  expect(unhandled).toEqual(['CONNECT', 'CONNACK', 'SUBACK', 'UNSUBACK', 'PINGRESP']);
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
  const named = [...reasonTable().matchAll(/`((?:mqtt\.[a-z]+_|topics\.|\[\[)[^`]+)`/g)];
  expect(named.length).toBeGreaterThan(10);
  expect(named.map(([, key]) => key!).filter((key) => !keys.has(key))).toEqual([]);
});
