// Each limit of "Limits that affect a device" in docs/reference/limits.md has a test with the slowest ordinary
// device that it must spare.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const ROOT = join(import.meta.dirname, '../..');
const CONNECTIONS = 'protocols/mqtt/device-limits.slow.test.ts';
const HANDSHAKES = 'end-to-end/slow-handshakes.long.test.ts';
const UPLOADS = 'protocols/mqtt/server/input/uploads.test.ts';
const PHOTOS = 'protocols/mqtt/server/input/slow-packets.test.ts';

/** By limit: a file in `test/`, and a part of a title in it. */
const TESTS = {
  'TLS or WebSocket handshake': [HANDSHAKES, 'a modem connects over WebSocket'],
  'Wait for CONNECT': [HANDSHAKES, 'a modem connects with a will'],
  'Open connections': [HANDSHAKES, 'takes the place of a silent socket'],
  'Connect rate': [HANDSHAKES, 'after waiting for limits.connect_rate'],
  'Size of CONNECT': [CONNECTIONS, 'the largest CONNECT of a modem'],
  'Keep alive': [CONNECTIONS, 'pings 2 s late'],
  'TCP keepalive': [CONNECTIONS, 'sleeps between its pings'],
  'Size of a packet': [CONNECTIONS, 'a photo of 1 MB'],
  'Producer quota': ['habits/uploads.habit.ts', 'Paho C uploads 100,000 readings'],
  'Publish rate': [UPLOADS, 'PUBACK and PINGREQ are handled at once'],
  'Quota for wills': [UPLOADS, 'does not lock out a device'],
  'Quota for client events': ['protocols/writes/quotas.slow.test.ts', 'do not keep a device out'],
  'Input at the end of a connection': ['habits/uploads.habit.ts', 'connects again for its status'],
  'Memory for input': [PHOTOS, 'all photos arrive in turns'],
  'Upload rate of a large packet': [PHOTOS, 'lose the turn of a stalled packet'],
  'Memory for output': ['protocols/mqtt/wire/output/slow-readers.test.ts', 'spares a slow reader'],
  'Socket buffers': ['src/hub/socket-shedder.test.ts', 'only pauses output for clients that read'],
  'Publishes that wait for a fault': [
    'protocols/mqtt/sessions/publish/waiting-publishes.test.ts',
    'serves commands beyond',
  ],
  'Unacknowledged jobs of a queue': [
    'end-to-end/queue-workers.slow.test.ts',
    'a success after the lock has expired',
  ],
  Closing: ['habits/slow-links.habit.ts', 'learns that its password is wrong'],
};

it('each documented limit has a test', () => {
  const page = readFileSync(join(ROOT, 'docs/reference/limits.md'), 'utf8');
  const [, table] = page.split('## Limits that affect a device')[1].split('\n\n| Limit ');
  const rows = table.split('\n\n')[0].split('\n').slice(2);
  const limits = rows.map((row) =>
    row
      .split('|')[1]
      .replaceAll(/\[|\]\(.*?\)/g, '')
      .trim(),
  );
  expect(limits).toEqual(Object.keys(TESTS));
  for (const [file, title] of Object.values(TESTS))
    expect(readFileSync(join(ROOT, 'test', file), 'utf8'), file).toContain(title);
});
