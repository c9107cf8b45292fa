// `?at=`, `consume`, `groups reset` and `sub --from` read the same spellings as the same times.
import { expect, it } from 'vitest';
import { parseReplayStart } from '../../../protocols/mqtt/replay.ts';
import { parseResetTarget } from '../../../src/admin/groups/reset-target.ts';
import { parseTimeQuery } from '../../../src/admin/http/time-query.ts';
import { parseReadPosition } from '../../../src/admin/records/position.ts';
import { parseRange } from '../../../src/cli/messages/range.ts';
import { setSystemZone } from '../../helpers/system-zone.ts';

const NOW_MS = Date.UTC(2026, 8, 2);

const adminReadings = (text: string) => [
  parseTimeQuery(text, NOW_MS),
  parseReadPosition(text, NOW_MS),
  parseResetTarget(text, NOW_MS),
  parseResetTarget(`time:${text}`, NOW_MS),
];

it.each([
  ['now', NOW_MS],
  ['-30min', NOW_MS - 1_800_000],
  ['@-1h30m', NOW_MS - 5_400_000],
  ['-1.5 hours', NOW_MS - 5_400_000],
  ['-1w', NOW_MS - 604_800_000],
  ['-999999999999d', 0],
  ['1969-12-31T23:59:59Z', 0],
  ['0001-01-01T00:00:00Z', 0],
  ['@202607011200', 202_607_011_200],
  ['@253402300799000', Date.UTC(9999, 11, 31, 23, 59, 59)],
  [`@${NOW_MS}`, NOW_MS],
  ['2026-09-02', NOW_MS],
  ['2026-09-02T00:00Z', NOW_MS],
  ['2026-09-01T24:00:00Z', NOW_MS],
  ['2026-09-02t00:00:00z', NOW_MS],
  ['2026-09-02 02:00:00+02:00', NOW_MS],
  ['2026-09-02T02:00:00+0200', NOW_MS],
  ['2028-02-29', Date.UTC(2028, 1, 29)],
])('reads %s as the same time everywhere', (text, timestampMs) => {
  for (const reading of adminReadings(text)) expect(reading).toMatchObject({ kind: 'time', timestampMs });
  expect(parseReplayStart(text, NOW_MS)).toEqual({ timeMs: timestampMs });
  expect(parseRange(text)).toEqual({ from: text });
  expect(parseRange(`${text}:${text}`)).toEqual({ from: text, to: text });
});

it.each([
  ['earliest', 'earliest', 'start', 0],
  ['start', 'earliest', 'start', 0],
  ['Latest', 'latest', 'end', 'latest'],
  ['end', 'latest', 'end', 'latest'],
])('reads %s as the same end of the log everywhere', (text, kind, place, offset) => {
  expect(adminReadings(text)).toMatchObject([{ kind }, { kind: place }, { kind }, { kind }]);
  expect(parseReplayStart(text, NOW_MS)).toEqual({ offset });
});

it.each(['2026-02-30', '2026-02-29T00:00Z', '2026-04-31T10:00Z', '0001-13-01', '-1M', '01/02/2026'])(
  'rejects %s everywhere',
  (text) => {
    for (const reading of adminReadings(text)) expect(reading).toHaveProperty('message');
    expect(parseReplayStart(text, NOW_MS)).toHaveProperty('message');
  },
);

it.each([
  ['', true],
  ['CST-8', false],
  ['SystemV/EST5', false],
  ['Europe/London', false],
])('reads a replay start on a hub with TZ="%s", even if that names no zone', (zone, isUtc) => {
  setSystemZone(zone);
  for (const nowMs of [NOW_MS, Date.UTC(2027, 0)]) {
    expect(parseReplayStart('earliest', nowMs)).toEqual({ offset: 0 });
    expect(parseReplayStart('2026-09-02T00:00', nowMs)).toMatchObject(
      isUtc ? { timeMs: NOW_MS } : { cause: 'no-zone' },
    );
  }
});

it('rejects a bare integer as a reset target', () => {
  expect(parseResetTarget(String(NOW_MS), NOW_MS)).toHaveProperty('message');
});
