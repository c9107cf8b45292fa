// One log, read from replicas that have compacted it to different offsets.
import { expect, it } from 'vitest';
import { Catalog } from '../../../../src/backup/points/catalog.ts';
import { LogUploader } from '../../../../src/backup/points/log-uploader.ts';

const END_OFFSET = 6;

/** Each offset is a segment with one batch. A read of `failsAt` ends the capture, as a failover does. */
function replica(compaction: object, reads: number[], failsAt = END_OFFSET) {
  return {
    ...{ topic: 'state', topicId: 'id', partition: 0, leaderEpoch: 0, epochs: [[0, 0]] },
    ...{ startOffset: 0, endOffset: END_OFFSET, byteSize: 1000, compacts: true },
    async read(offset: number) {
      if (offset === failsAt) throw new Error('failover');
      if (reads.push(offset) > 10 * END_OFFSET) throw new Error('the upload makes no progress');
      const bytes = Buffer.alloc(64);
      bytes.writeBigInt64BE(BigInt(offset));
      const uncompacted = { cleanedOffset: 0, purgedOffset: 0, compactedOffset: 0 };
      const slice = { offset, nextOffset: offset + 1, bytes, startsSegment: true, appendedAtMs: 0 };
      return { ...slice, ...uncompacted, ...compaction };
    },
  };
}

function newUploader() {
  const groups = { nextId: 1, prepare: async () => 0, add() {}, onRunRemoved() {} };
  return new LogUploader(new Catalog(), groups, new AbortController().signal);
}

it('completes the upload from a replica that has only copied a log without its tombstones', async () => {
  expect(await newUploader().upload(replica({ purgedOffset: 5 }, []), undefined)).toBe('complete');
});

it('starts again if one replica served a record, and the next has purged its tombstone', async () => {
  const uploader = newUploader();
  const purged = { cleanedOffset: 5, purgedOffset: 5, compactedOffset: 5 };
  await expect(uploader.upload(replica(purged, [], 2), undefined)).rejects.toThrow('failover');
  await expect(uploader.upload(replica({}, [], 4), undefined)).rejects.toThrow('failover');
  const reads: number[] = [];
  expect(await uploader.upload(replica(purged, reads), undefined)).toBe('complete');
  expect(reads).toContain(0);
});
