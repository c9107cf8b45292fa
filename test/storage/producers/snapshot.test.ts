// The producer snapshot encoding, checked against storage/producers/README.md and a reference encoder.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { Unpackr } from 'msgpackr';
import { expect, it } from 'vitest';
import { viewOf, writeInt64 } from '../../../storage/format/frame.ts';
import { writeArrayPrefix } from '../../../storage/format/message-pack.ts';
import { ProducerBudget } from '../../../storage/producers/budget.ts';
import { ProducerStates } from '../../../storage/producers/producer-states.ts';
import { encodeProducerSnapshot, readProducerSnapshot } from '../../../storage/producers/snapshot.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';

const page = readFileSync(join(import.meta.dirname, '../../../storage/producers/README.md'), 'utf8');
const example = exampleAfter('## producer-state.snapshot');

function exampleAfter(title: string): Buffer {
  const [, hex = ''] = /```hex\n([\s\S]*?)```/.exec(page.slice(page.indexOf(title))) ?? [];
  return Buffer.from(hex.replace(/;.*/g, '').replace(/\s/g, ''), 'hex');
}

const batch = { baseSequence: 42, recordCount: 3, baseOffset: 7, maxTimestampMs: 1_764_000_000_005 };

function emptyStates(): ProducerStates {
  const counters = { evictedProducers: 0 } as never;
  return new ProducerStates('t-0', new ProducerBudget({ producersMax: 1000, expirationMs: 1000, counters }));
}

async function read(bytes: Buffer) {
  const files = new FaultyFileSystem(['/', '/log']);
  files.overwrite('/log/producer-state.snapshot', bytes);
  return readProducerSnapshot(files.process(), '/log');
}

it('encodes the documented example', () => {
  const states = emptyStates();
  const producer = {
    producerId: 1000,
    epoch: 3,
    isTransactional: true,
    isControl: false,
    coordinatorEpoch: -1,
  };
  states.replay({ ...batch, ...producer }, 1_764_000_000_006);
  expect(encodeProducerSnapshot(states, 2, 10).bytes.toString('hex')).toBe(example.toString('hex'));
});

it('decodes the documented example, which is plain MessagePack', async () => {
  const snapshot = await read(example);
  expect(snapshot).toEqual({
    leaderEpoch: 2,
    logEndOffset: 10,
    producers: [
      {
        producerId: 1000,
        epoch: 3,
        usedAtMs: 1_764_000_000_006,
        lastSequence: 44,
        sequenceCount: 3,
        transactionStart: 7,
        coordinatorEpoch: -1,
        controlOffset: -1,
        batches: [batch],
      },
    ],
  });
  const states = emptyStates();
  states.restore(snapshot?.producers ?? [], 0);
  expect(encodeProducerSnapshot(states, 2, 10).bytes.equals(example)).toBe(true);
  const unpacked = new Unpackr({ int64AsType: 'number' }).unpack(example.subarray(4));
  expect(unpacked).toEqual([
    ...[2, 2, 10],
    [[1000, 3, 1_764_000_000_006, 44, 3, 7, -1, -1, [[42, 3, 7, 1_764_000_000_005]]]],
  ]);
});

it('rejects a flipped bit, truncation and trailing bytes', async () => {
  for (let bit = 0; bit < example.length * 8; bit++) {
    const changed = Buffer.from(example);
    changed[bit >> 3]! ^= 1 << (bit & 7);
    expect(await read(changed)).toBeUndefined();
  }
  for (let length = 0; length < example.length; length++) {
    expect(await read(example.subarray(0, length))).toBeUndefined();
  }
  expect(await read(Buffer.concat([example, Buffer.of(0)]))).toBeUndefined();
});

type Value = number | Value[];

/** Encodes a snapshot file with the record format's own primitives, independently of msgpackr. */
function referenceFile(root: Value): Buffer {
  const bytes = Buffer.alloc(128 * 1024);
  const view = viewOf(bytes);
  const write = (at: number, value: Value): number => {
    if (Array.isArray(value)) return value.reduce(write, writeArrayPrefix(bytes, view, at, value.length));
    bytes[at] = 0xd3;
    writeInt64(view, at + 1, value);
    return at + 9;
  };
  const end = write(4, root);
  bytes.writeUInt32BE(crc32c(bytes.subarray(4, end)));
  return bytes.subarray(0, end);
}

it('round-trips random snapshots to the bytes of the reference encoder', async () => {
  const random = seededRandom(1);
  const bits = (max: number): number => Math.floor(2 ** (random() * max)) - 1;
  for (let run = 0; run < 200; run++) {
    const producers = Array.from({ length: bits(8) }, (_, index) => {
      const [firstSequence, recordCount] = [bits(30), bits(20) + 1];
      const batches = Array.from({ length: Math.floor(random() * 6) }, (_, batchIndex) => [
        firstSequence + batchIndex * recordCount,
        recordCount,
        bits(53),
        bits(53) - bits(53),
      ]);
      const usedAtMs = 1_764_000_000_000 + index;
      return [
        bits(45) * 256 + index,
        bits(15),
        usedAtMs,
        bits(31) - 1,
        bits(53),
        bits(53) - 1,
        bits(31) - 1,
        bits(53) - 1,
        batches,
      ];
    });
    // restore() orders producers by the start of their transaction.
    producers.sort((a, b) => Number(a[5]) - Number(b[5]));
    const file = referenceFile([2, bits(32), bits(53), producers]);
    const snapshot = (await read(file))!;
    const states = emptyStates();
    states.restore(snapshot.producers, 0);
    expect(
      encodeProducerSnapshot(states, snapshot.leaderEpoch, snapshot.logEndOffset).bytes.toString('hex'),
    ).toBe(file.toString('hex'));
  }
});

it('reads version 1', async () => {
  const snapshot = await read(referenceFile([1, 2, 10, [[1000, 3, 5, 44, 3, 7, [Object.values(batch)]]]]));
  expect(snapshot?.producers).toMatchObject([{ coordinatorEpoch: -1, controlOffset: -1, batches: [batch] }]);
});

it('rejects invalid contents under a valid checksum', async () => {
  for (const value of [2, [3, 2, 10, []], [2, -1, 10, []], [2, [], 10, []], [2, 2, 10, [[1]]]]) {
    expect(await read(referenceFile(value))).toBeUndefined();
  }
});
