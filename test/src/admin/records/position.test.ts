// The `from` and `to` parameters of a read.
import { describe, expect, it } from 'vitest';
import {
  parseReadPosition,
  resolveReadPosition,
  withUnixTime,
} from '../../../../src/admin/records/position.ts';
import { fakePartition, NOW_MS } from '../fake-target.ts';

describe('parsing a position', () => {
  it.each([
    ['start', { kind: 'start' }],
    ['earliest', { kind: 'start' }],
    ['end', { kind: 'end' }],
    ['latest', { kind: 'end' }],
    ['0', { kind: 'offset', count: 0 }],
    ['1764000000000', { kind: 'offset', count: 1_764_000_000_000 }],
    ['-10', { kind: 'before-end', count: 10 }],
    ['-0', { kind: 'before-end', count: 0 }],
    ['@1764000000000', { kind: 'time', timestampMs: NOW_MS }],
    ['-1h', { kind: 'time', timestampMs: NOW_MS - 3_600_000 }],
    ['@-1h', { kind: 'time', timestampMs: NOW_MS - 3_600_000 }],
    ['@2026-01-01', { kind: 'time', timestampMs: Date.UTC(2026, 0, 1) }],
    ['2026-01-01T00:00:00+02:00', { kind: 'time', timestampMs: Date.UTC(2025, 11, 31, 22) }],
  ])('%s', (text, position) => {
    expect(parseReadPosition(text, NOW_MS)).toEqual(position);
  });

  it.each(['', 'soon', '@', '@earliest', '@176400000', '1.5', '9007199254740993', '@2026-13-01', '--1'])(
    'rejects "%s"',
    (text) => {
      expect(parseReadPosition(text, NOW_MS)).toMatchObject({
        message: expect.any(String),
        hint: expect.any(String),
      });
    },
  );
});

describe('resolving a position', () => {
  const partition = fakePartition('t', 0, { logStart: 100, timesMs: [10, 20, 30] });
  it.each([
    ['start', 100],
    ['end', 103],
    ['0', 100],
    ['101', 101],
    ['500', 103],
    ['1970-01-01T00:00:00.015Z', 101],
    ['1970-01-01T00:00:01Z', 103],
  ])('%s → %d', async (text, offset) => {
    const position = parseReadPosition(text, NOW_MS);
    if ('message' in position) throw new Error(position.message);
    expect(await resolveReadPosition(partition, position, 103, 'highWatermark')).toBe(offset);
  });
});

const log = (highWatermark: number, lostRanges = []) => ({ logStartOffset: 0, highWatermark, lostRanges });

it.each([
  ['of a very long log', NOW_MS / 1000, NOW_MS / 1000 - 1000],
  ['that stands for no limit', 2 ** 31 - 1, 10],
  ['that stands for no limit', 1e9, 10],
  ['that stands for no limit', 9_999_999_999_999, 10],
])('keeps an offset %s: %d', (_title, count, highWatermark) => {
  const position = { kind: 'offset', count } as const;
  expect(withUnixTime(position, [log(0), log(highWatermark)], NOW_MS)).toEqual(position);
});

it.each([
  ['in', log(2e9 + 20, [{ offset: 10, endOffset: 2e9 }])],
  ['beyond', log(1e9 + 20, [{ offset: 10, endOffset: 1e9 }])],
  ['below', { logStartOffset: 2e9, highWatermark: 2e9 + 20 }],
])('reads Unix seconds %s the offsets that a restore has skipped as a time', (_title, restored) => {
  const position = { kind: 'offset', count: NOW_MS / 1000 } as const;
  expect(withUnixTime(position, [restored], NOW_MS)).toEqual({ kind: 'time', timestampMs: NOW_MS });
});
