// Spellings of one time. end-to-end/time-spellings.long.test.ts gives them to every interface of a hub, and
// interop/postgres-writer.ts to a PostgreSQL sink.

export const MEANT_MS = Date.UTC(2026, 6, 1, 10);

/** These mean the same everywhere. */
export const ZONED_SPELLINGS = [
  '1782900000',
  '1782900000.000',
  '1782900000000',
  '1782900000000000',
  '1782900000000000000',
  '1.7829e9',
  '2026-07-01T10:00Z',
  '2026-07-01T10:00:00.000000000Z',
  '2026-07-01t10:00:00z',
  '2026-07-01 10:00:00 UTC',
  '2026-07-01T12:00:00+02:00',
  '2026-07-01 12:00:00+02',
  '2026-07-01 15:30 +0530',
  '2026-06-30T23:00:00-11:00',
  '2026-07-01 12:00:00 GMT+02:00',
  '2026-07-01 05:00 UTC-5',
];

export const LOCAL_ZONE = 'Asia/Kolkata';
/** An interface that has {@link LOCAL_ZONE} reads these. One without a zone refuses them. */
export const LOCAL_SPELLINGS = ['2026-07-01T15:30', '2026-07-01 15:30:00.000', '2026-07-01 15:30:00 IST'];
/** Also in {@link LOCAL_ZONE}, in a payload. Where a number is documented as milliseconds, it stays that. */
export const COMPACT_SPELLINGS = ['202607011530', '20260701153000', '20260701153000000'];

/** No interface reads these without a zone or an order of day and month. */
export const REFUSED_SPELLINGS = [
  '01/07/2026',
  '13/07/2026',
  '01.07.2026 10:00',
  '2026-02-30T10:00Z',
  '2026-07-01T25:00Z',
  '2026-07-01T10:00+25:00',
  '2026-07-01 18:00 CST',
  '260701100000.5',
  'noon',
];
