// An empty read does not show that a record has left the log, because this node's offsets can lag.
import { expect, test } from 'vitest';
import { findPresent } from '../../../../src/features/queues/log-reads.ts';
import { BatchCursor } from '../../../../storage/index.ts';

const OFFSET = 1;
const UNAVAILABLE = 'jobs-0 is unavailable';
const LAGGING = 'offset 1 of jobs-0 is not available yet';
const GONE = new Set();

/** Looks for the record in a log whose reads are empty and end at `nextOffset`. */
function find({ isCluster = true, leaderEnd, nextOffset = OFFSET, ...state }) {
  const read = async () => ({ bytes: Buffer.alloc(0), start: 0, end: 0, nextOffset });
  const log = { topic: 'jobs', partition: 0, logStartOffset: 0, highWatermark: 0, read, ...state };
  const multiNode = isCluster ? { dataPlane: { commitTail: async () => leaderEnd } } : undefined;
  return findPresent({ hub: { cluster: { multiNode } }, cursor: new BatchCursor() }, log, [OFFSET]);
}

test.each([
  ['no leader answers', {}, UNAVAILABLE],
  ['only the leader has it', { leaderEnd: 2 }, LAGGING],
  ['the high watermark falls during the read', { highWatermark: 2 }, LAGGING],
  ['a single node cannot open the log', { isCluster: false, isLeader: false }, UNAVAILABLE],
])('a record is not reported as missing if %s', async (_title, state, reason) => {
  expect(await find(state)).toBe(reason);
});

test.each([
  ['retention has removed it', { logStartOffset: 2, highWatermark: 2 }],
  ['compaction has removed it', { highWatermark: 2, nextOffset: 2 }],
  ["the leader's log ends before it", { leaderEnd: 1 }],
  ["a single node's log ends before it", { isCluster: false, isLeader: true, highWatermark: 1 }],
])('a record is missing if %s', async (_title, state) => {
  expect(await find(state)).toEqual(GONE);
});
