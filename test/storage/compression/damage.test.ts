// Damage in compressed segments: what it costs, and its repair.

import { expect, it } from 'vitest';
import { crc32c } from '../../../storage/base/crc32c.ts';
import { encodeZstdSync } from '../../../storage/base/zstd.ts';
import { decompressLog } from '../../../storage/inspect/index.ts';
import { verifySegment } from '../../../storage/repair/verification.ts';
import {
  readIntactBatches,
  repairSegment,
  Throttle,
  truncateReplica,
} from '../../../storage/replica/index.ts';
import {
  BlockTable,
  checksumOf,
  decodeHeader,
  directoryBytes,
  encodeDirectories,
  tableBytes,
} from '../../../storage/zstd-files/compressed-format.ts';
import { codeOf, PARTITION } from '../../helpers/store-fixture.ts';
import { BLOCK_BYTES, type CompressingLog, filledLog, readings } from './compressing-log.ts';

const VALUES = readings(40);
/** The batches that overlap the fourth block, which has the bytes from 3,072 to 4,096. */
const FOURTH_BLOCK = [{ offset: 10, endOffset: 14 }];

const compressedReplica = async () =>
  (await filledLog(VALUES, {}, {}, { replica: { highWatermark: 0 } })).compress();
const headerOf = (bytes: Buffer) => decodeHeader(bytes.subarray(8, 48), 'segment')!;
const tableOf = (bytes: Buffer) =>
  BlockTable.decode(headerOf(bytes), bytes.subarray(48, 48 + tableBytes(headerOf(bytes))))!;

function flipFourthBlock(bytes: Buffer): Buffer {
  bytes[tableOf(bytes).startOf(3) + 20]! ^= 1;
  return bytes;
}

function damagedRanges({ store, log, clock }: CompressingLog) {
  return verifySegment(store.context, log, log.segments[0]!, new Throttle(clock, Infinity), () => false);
}

it('a damaged block costs only its batches, and is repaired from another compressed replica', async () => {
  const [replica, peer] = [await compressedReplica(), await compressedReplica()];
  replica.change(flipFourthBlock);
  await replica.reopen();
  expect(await damagedRanges(replica)).toEqual(FOURTH_BLOCK);
  expect((await replica.log.read(0, 1 << 20, 40)).nextOffset).toBe(10);
  expect(await codeOf(replica.values(10))).toBe('corrupt');
  expect(await replica.values(14)).toEqual(VALUES.slice(14));

  const { store, log, clock } = replica;
  await repairSegment({
    store: store.context,
    log,
    segment: log.segments[0]!,
    sources: [
      { fetch: (wanted) => readIntactBatches(peer.store.context, peer.log, wanted), onPurged: () => {} },
    ],
    throttle: new Throttle(clock, Infinity),
  });
  expect([(await replica.compress()).forms, await replica.values()]).toEqual([['zstd'], VALUES]);
});

it.each<[string, (bytes: Buffer) => Buffer]>([
  ['first', (bytes) => bytes.fill(0, 0, directoryBytes(headerOf(bytes)))],
  ['last', (bytes) => bytes.subarray(0, bytes.length - directoryBytes(headerOf(bytes)))],
])('losing the %s copy of the header and table costs nothing', async (_, damage) => {
  const replica = await compressedReplica();
  replica.change(damage);
  await replica.reopen();
  expect([await replica.values(), replica.problems]).toEqual([VALUES, []]);
});

it('a shortened file keeps its end offset and its first blocks', async () => {
  const replica = await compressedReplica();
  replica.change((bytes) => bytes.subarray(0, tableOf(bytes).startOf(3) + 5));
  await replica.reopen();
  expect(await damagedRanges(replica)).toEqual([{ offset: 10, endOffset: 40 }]);
});

it('decompression refuses a damaged segment and leaves it unchanged, but a truncation proceeds', async () => {
  const replica = await compressedReplica();
  replica.change(flipFourthBlock);
  const { disk, path, store, log } = replica;
  const damaged = disk.bytesOf(path);
  await expect(decompressLog(disk.process(), log.directory)).rejects.toThrow('has a damaged block');
  expect([disk.bytesOf(path), replica.problems]).toEqual([damaged, []]);
  await truncateReplica(store, PARTITION, log, 30);
  await replica.reopen();
  expect([replica.log.logEndOffset, await damagedRanges(replica)]).toEqual([30, FOURTH_BLOCK]);
});

it('a block that could expand beyond 128 KiB is not decoded, even with valid checksums', () => {
  const table = new BlockTable({ blockBytes: BLOCK_BYTES, byteSize: 2 * BLOCK_BYTES });
  const frames = [BLOCK_BYTES, 1 << 20].map((size) => encodeZstdSync(Buffer.alloc(size), 1));
  for (const [block, frame] of frames.entries()) table.add(block, frame);
  expect(frames.map((frame, block) => table.matches(block, frame))).toEqual([true, false]);
});

it('impossible sizes are rejected before anything is allocated for them', async () => {
  const { disk, path } = await compressedReplica();
  const bytes = disk.bytesOf(path);
  for (const change of [
    { blockBytes: 0 },
    { blockBytes: 2 ** 30 },
    { blockBytes: 64, byteSize: 2 ** 30, fileBytes: 2 ** 30 },
  ]) {
    const [first] = encodeDirectories({ ...headerOf(bytes), ...change }, Buffer.alloc(0));
    expect(headerOf(first)).toBeUndefined();
  }
  const table = Buffer.from(tableOf(bytes).bytes).fill(0x7f, 0, 4);
  expect(BlockTable.decode({ ...headerOf(bytes), tableChecksum: checksumOf(table) }, table)).toBeUndefined();
});

it('a segment of a newer format keeps its log closed', async () => {
  const replica = await compressedReplica();
  replica.change((bytes) => {
    bytes[11] = 2;
    bytes.writeUInt32BE(crc32c(bytes, undefined, 8, 44), 44);
    return bytes;
  });
  await expect(replica.reopen()).rejects.toThrow('upgrade to a newer release');
});
