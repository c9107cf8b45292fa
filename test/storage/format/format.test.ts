// Checks the worked example and the tables in docs/internals/storage-format.md against the code.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Unpackr } from 'msgpackr';
import { describe, expect, it } from 'vitest';
import { Chunk } from '../../../storage/cache/tail-cache.ts';
import * as fileNames from '../../../storage/files/file-names.ts';
import { encodeJsonFile } from '../../../storage/files/metadata-file.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import * as frame from '../../../storage/format/frame.ts';
import { SPACE_OFFSETS, SPACE_SUMMARIES, SPACE_TIMES } from '../../../storage/indexes/offset-index.ts';
import { openMetaDatabase } from '../../../storage/state/meta-database.ts';
import { openMetaStore } from '../../../storage/state/meta-store.ts';
import { BatchWriter } from '../../../storage/write/batch-writer.ts';
import {
  append,
  codeOf,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  withDirectory,
} from '../../helpers/store-fixture.ts';

const page = ['docs/internals/storage-format.md', 'storage/indexes/README.md', 'storage/state/README.md']
  .map((file) => readFileSync(join(import.meta.dirname, '../../..', file), 'utf8'))
  .join('\n');

/** The example's lines: bytes and their annotation. */
const lines = /```hex\n([\s\S]*?)```/
  .exec(page)![1]!
  .trim()
  .split('\n')
  .map((line) => {
    const [hex = '', label = ''] = line.split(';');
    return { bytes: Buffer.from(hex.replaceAll(' ', ''), 'hex'), label: label.trim() };
  });
const example = Buffer.concat(lines.map(({ bytes }) => bytes));
const range = { bytes: example, start: 0, end: example.length, nextOffset: 10 };

const TIME = 1_764_000_000_000;
const source = Buffer.from('k1hellohvn');
const attributes = Buffer.concat([
  Buffer.from([0x92, 0xaa]),
  Buffer.from('mqtt.topic'),
  Buffer.from([0xc4, 3]),
  Buffer.from('a/b'),
]);

function writeExample(): Buffer {
  const chunk = new Chunk(Buffer.alloc(4096), { evict: () => {} });
  const writer = new BatchWriter(chunk, () => chunk);
  writer.begin(chunk, 7, 2, { producerId: 1000, producerEpoch: 3, baseSequence: 42, transactional: true });
  writer.startRecord(TIME, source, 0, 2, 1);
  writer.header(source, 7, 8, 8, 9);
  writer.endRecord(source, 2, 7, null);
  writer.startRecord(TIME + 5, source, -1, -1, 0);
  writer.endRecord(source, -1, -1, attributes);
  writer.startRecord(-1, source, 0, 0, 2);
  writer.header(source, 9, 10, -1, -1);
  writer.header(source, 9, 10, 0, 0);
  writer.endRecord(source, 0, 0, null);
  writer.finish();
  return Buffer.from(chunk.bytes.subarray(0, writer.byteLength));
}

describe('the worked example', () => {
  it('matches the output of BatchWriter', () => {
    expect(writeExample().toString('hex')).toBe(example.toString('hex'));
  });

  it('has the documented length', () => {
    expect(page).toContain(`${example.length} bytes, in the file`);
    expect(frame.batchByteLengthAt(frame.viewOf(example), 0)).toBe(example.length);
  });

  it('has a valid checksum', () => {
    expect(frame.verifyBatch(example, frame.viewOf(example), 0, example.length)).toBe('good');
  });

  it('has its fields at the documented positions', () => {
    const table = [...page.matchAll(/^\| (\d+) +\| ([ui])(\d+) +\| ([a-z][a-z -]*[a-z]) +\|/gm)].map(
      ([, at, , bits, field = '']) => [field, Number(at), Number(bits) / 8] as const,
    );
    expect(table.length).toBe(13);
    const positions = new Map<string, number>();
    let at = 0;
    for (const { bytes, label } of lines) {
      positions.set(label, at);
      at += bytes.length;
    }
    for (const [field, position, bytes] of table) {
      const line = [...positions].find(([label]) => label.startsWith(field));
      expect(line?.[1], field).toBe(position);
      expect(lines.find(({ label }) => label === line?.[0])?.bytes.length, field).toBe(bytes);
    }
  });

  it('decodes to the documented records', () => {
    const cursor = new BatchCursor();
    cursor.reset(range);
    expect(cursor.nextBatch()).toBe(true);
    expect(cursor).toMatchObject({
      batchBaseOffset: 7,
      batchLastOffset: 9,
      batchRecordCount: 3,
      batchFirstTimestampMs: TIME,
      batchMaxTimestampMs: TIME + 5,
      batchLeaderEpoch: 2,
      batchIsTransactional: true,
      batchIsControl: false,
      batchIsLogAppendTime: false,
      batchProducerId: 1000,
      batchProducerEpoch: 3,
      batchBaseSequence: 42,
      batchByteLength: example.length,
    });
    const text = (start: number, end: number): string | null =>
      end < 0 ? null : example.toString('latin1', start, end);
    const records = [];
    while (cursor.nextRecord()) {
      const headers = [];
      while (cursor.nextHeader()) {
        headers.push([text(cursor.nameStart, cursor.nameEnd), text(cursor.itemStart, cursor.itemEnd)]);
      }
      const shown = [];
      while (cursor.nextAttribute()) {
        shown.push([text(cursor.nameStart, cursor.nameEnd), text(cursor.itemStart, cursor.itemEnd)]);
      }
      records.push({
        offset: cursor.offset,
        timestampMs: cursor.timestampMs,
        key: text(cursor.keyStart, cursor.keyEnd),
        value: text(cursor.valueStart, cursor.valueEnd),
        headers,
        attributes: shown,
      });
    }
    expect(records).toEqual([
      { offset: 7, timestampMs: TIME, key: 'k1', value: 'hello', headers: [['h', 'v']], attributes: [] },
      {
        offset: 8,
        timestampMs: TIME + 5,
        key: null,
        value: null,
        headers: [],
        attributes: [['mqtt.topic', 'a/b']],
      },
      {
        offset: 9,
        timestampMs: -1,
        key: '',
        value: '',
        headers: [
          ['n', null],
          ['n', ''],
        ],
        attributes: [],
      },
    ]);
    expect(cursor.nextBatch()).toBe(false);
  });

  it('can be walked by lengths alone, and msgpackr reads its metadata', () => {
    const unpackr = new Unpackr({ useRecords: false, int64AsType: 'number' });
    const metadata = [];
    for (let at = 0; at < example.length;) {
      const length = example.readUInt32BE(at + frame.FRAME_METADATA_LEN_AT);
      const bytes = example.subarray(at + frame.FRAME_METADATA_AT, at + frame.FRAME_METADATA_AT + length);
      if (bytes[0] !== frame.BATCH_MARK) metadata.push(unpackr.unpack(bytes));
      at += frame.FRAME_FIXED_BYTES + example.readUInt32BE(at + frame.FRAME_TOTAL_LEN_AT);
    }
    expect(metadata).toEqual([
      [0, TIME, Buffer.from('k1'), ['h', Buffer.from('v')]],
      [1, TIME + 5, null, []],
      [0, -1, Buffer.alloc(0), ['n', null, 'n', Buffer.alloc(0)]],
    ]);
  });

  it('fails verification after any single bit flip', () => {
    for (let bit = 0; bit < example.length * 8; bit++) {
      const changed = Buffer.from(example);
      changed[bit >>> 3]! ^= 1 << (bit & 7);
      expect(frame.verifyBatch(changed, frame.viewOf(changed), 0, changed.length), `bit ${bit}`).not.toBe(
        'good',
      );
    }
  });

  it('fails verification after any truncation', () => {
    for (let length = 0; length < example.length; length++) {
      const truncated = Buffer.from(example.subarray(0, length));
      expect(['short', 'bad']).toContain(frame.verifyBatch(truncated, frame.viewOf(truncated), 0, length));
    }
  });

  it('is reported as newer only with a valid checksum', () => {
    const newer = Buffer.from(example);
    const view = frame.viewOf(newer);
    newer[frame.BATCH_VERSION_AT] = 2;
    expect(frame.verifyBatch(newer, view, 0, newer.length)).toBe('bad');
    view.setUint32(frame.BATCH_CHECKSUM_AT, frame.batchChecksum(newer, view, 0, newer.length));
    expect(frame.verifyBatch(newer, view, 0, newer.length)).toBe('newer');
  });
});

/** Returns the cells of the table under `heading` whose first column is titled `first`. */
function tableOf(heading: string, first: string): string[][] {
  const section = page.slice(page.indexOf(`\n${heading}\n`));
  const table = section.slice(section.search(new RegExp(`^\\| ${first} +\\|`, 'm')));
  const rows = table.slice(0, table.indexOf('\n\n')).split('\n').slice(2);
  return rows.map((row) => row.split(' | ').map((cell) => cell.replace(/^\| | +\|?$/g, '').trim()));
}

describe('the documented format', () => {
  it('has the batch field positions that the code uses', () => {
    const positions: Readonly<Record<string, number>> = {
      mark: frame.BATCH_MARK_AT,
      'format version': frame.BATCH_VERSION_AT,
      checksum: frame.BATCH_CHECKSUM_AT,
      attributes: frame.BATCH_ATTRIBUTES_AT,
      'record count': frame.BATCH_RECORD_COUNT_AT,
      'byte length': frame.BATCH_BYTE_LENGTH_AT,
      'last offset delta': frame.BATCH_LAST_OFFSET_DELTA_AT,
      'first timestamp': frame.BATCH_FIRST_TIMESTAMP_AT,
      'max timestamp': frame.BATCH_MAX_TIMESTAMP_AT,
      'leader epoch': frame.BATCH_LEADER_EPOCH_AT,
      'producer id': frame.BATCH_PRODUCER_ID_AT,
      'producer epoch': frame.BATCH_PRODUCER_EPOCH_AT,
      'base sequence': frame.BATCH_BASE_SEQUENCE_AT,
    };
    const table = tableOf('### Batch frame', 'at').map(([at, , field = '']) => [field, Number(at)]);
    expect(Object.fromEntries(table)).toEqual(positions);
    expect(page).toContain(`The metadata has ${frame.BATCH_METADATA_BYTES} bytes, so the`);
    expect(page).toContain(`frame has ${frame.BATCH_FRAME_BYTES}.`);
    expect(page).toContain(`${frame.FRAME_FIXED_BYTES} + total_len bytes`);
  });

  it('has the attribute bits that the code uses', () => {
    expect(tableOf('### Batch frame', 'bit').map(([bit, name]) => [name, 1 << Number(bit)])).toEqual([
      ['transactional', frame.ATTRIBUTE_TRANSACTIONAL],
      ['control', frame.ATTRIBUTE_CONTROL],
      ['append time', frame.ATTRIBUTE_LOG_APPEND_TIME],
      ['aborts', frame.ATTRIBUTE_ABORTS],
    ]);
  });

  it('lists every file name', () => {
    const tree = /```\n(node\.json[\s\S]*?)```/.exec(page)?.[1] ?? '';
    for (const name of Object.values(fileNames)) {
      if (typeof name === 'string') expect(tree).toContain(name);
    }
    const written = tree.replace('<leader epoch>-<base offset>.log', fileNames.segmentFileName(2, 7));
    const segment = /(\S+\.log) /.exec(written)?.[1] ?? '';
    expect(fileNames.parseSegmentFileName(segment)).toEqual({ leaderEpoch: 2, baseOffset: 7 });
    const named = (name: string): string =>
      name.replace(segment, '<segment>.log').replace('99', '<position>');
    expect(tree).toContain(named(fileNames.cutFileName(segment, 99)));
    expect(tree).toContain(named(fileNames.cleanedFileName(segment)));
  });

  it('lists exactly the fields of each metadata file', () =>
    withDirectory(async (directory) => {
      await writeEverything(directory);
      const documented = new Map(
        tableOf('## Metadata files', 'file').map(([file = '', fields = '']) => [
          file.replaceAll('`', ''),
          fields,
        ]),
      );
      expect([...documented.keys()].sort()).toEqual(
        ['node.json', 'topic.json', ...readdirSync(join(directory, LOG))]
          .filter((name) => name.endsWith('.json'))
          .sort(),
      );
      for (const [file, fields] of documented) {
        const content: unknown = JSON.parse(readFileSync(join(directory, pathOf(file)), 'utf8'));
        if (Array.isArray(content)) continue;
        const names = [...fields.matchAll(/`([a-z][A-Za-z]+)`/g)].map(([, name]) => name).concat('checksum');
        expect(Object.keys(content as object).at(-1), file).toBe('checksum');
        names.push('checksum');
        expect(Object.keys(content as object).sort(), file).toEqual([...new Set(names)].sort());
      }
    }));

  it('matches the index keys and values', () =>
    withDirectory(async (directory) => {
      const rows = (await writeEverything(directory)).rows();
      const bytesOf = (layout: string): number =>
        [...layout.matchAll(/ [ui](8|32|64)(?=[,:]|$| with)/g)].reduce(
          (sum, [, bits]) => sum + Number(bits) / 8,
          0,
        );
      const table = tableOf('# Offset and time index', 'key');
      const spaces = table.map(([key = '']) => Number(key.charAt(0)));
      expect(spaces).toEqual([SPACE_OFFSETS, SPACE_TIMES, SPACE_SUMMARIES]);
      for (const [key = '', value = ''] of table) {
        const matching = rows.filter((row) => row.key[0] === Number(key.charAt(0)));
        expect(matching.length, key).toBeGreaterThan(0);
        for (const row of matching) {
          expect(row.key.length, key).toBe(bytesOf(key));
          const entry = value.startsWith('a run') ? bytesOf(value) : row.value.length;
          expect(row.value.length % entry, value).toBe(0);
        }
        if (value.startsWith('a run')) continue;
        // Compaction leaves the min timestamp unknown.
        const lengths = new Set(matching.map((row) => row.value.length));
        expect(lengths, value).toEqual(
          new Set([bytesOf(value), bytesOf(value.replace(', min timestamp i64', ''))]),
        );
      }
    }));

  it('lists the MetaStore keys', () =>
    withDirectory(async (directory) => {
      const path = join(directory, 'meta');
      const meta = await openMetaStore(path);
      await meta.transact({ put: [{ key: 'topic/a', value: {} }] });
      await meta.allocate('log-id', 1);
      await meta.close();
      const database = await openMetaDatabase(path);
      const entries = database.entries('', '\x7f');
      await database.close();
      const kinds = tableOf('## MetaStore', 'key').map(([key = '']) =>
        key.replaceAll('`', '').replace('<key>', ''),
      );
      for (const [key] of entries)
        expect(
          kinds.filter((kind) => key.startsWith(kind)),
          key,
        ).toHaveLength(1);
      expect(entries.find(([key]) => key === 'e/topic/a')?.[1]).toEqual({ revision: 1, value: {} });
    }));
});

const LOG = 'topics/events/0';
const pathOf = (file: string): string =>
  file === 'node.json' ? file : file === 'topic.json' ? `topics/events/${file}` : `${LOG}/${file}`;

/** Writes and closes a log with every kind of metadata file. Returns its index. */
async function writeEverything(directory: string): Promise<MemoryIndex> {
  const index = new MemoryIndex();
  const { store } = await openStore({ directory, index, indexIntervalBytes: 100, checkIntervalMs: 0 });
  const config = logConfig({ compacts: true, deletes: false, segmentBytes: 500, minCleanableDirtyRatio: 0 });
  const log = await store.openPartition({ ...PARTITION, config });
  for (let n = 0; n < 12; n++) {
    const producer = { producerId: 1, producerEpoch: 0, baseSequence: n, recordCount: 1 };
    await append(log, [{ ...record(`value ${n}`), key: Buffer.from('key'), value: null }], producer).flushed;
    await append(log, [{ ...record(`value ${n}`), key: Buffer.from(`key ${n}`) }]).flushed;
  }
  log.setHighWatermark(log.flushedOffset);
  await store.maintain();
  await store.close();
  return index;
}

describe('a newer format is rejected with a clear message', () => {
  const open = async (directory: string): Promise<void> => {
    const { store } = await openStore({ directory, index: new MemoryIndex() });
    try {
      await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    } finally {
      await store.close();
    }
  };
  const message =
    /(version 2, but this release supports up to 1|version 6, but this release supports up to 5|written in a newer format); upgrade to a newer release$/;

  it.each([
    ['node.json', 6],
    ['topic.json', 2],
    ['manifest.json', 2],
  ])('%s', (file, formatVersion) =>
    withDirectory(async (directory) => {
      await writeEverything(directory);
      const path = join(directory, pathOf(file));
      const content = readFileSync(path, 'utf8');
      expect(content).toContain(`"formatVersion":${formatVersion - 1}`);
      const { checksum, ...fields } = JSON.parse(content) as Record<string, unknown>;
      expect(content).toBe(encodeJsonFile(fields));
      expect(content).toContain(`,"checksum":"${String(checksum)}"}`);
      writeFileSync(path, encodeJsonFile({ ...fields, formatVersion }));
      const opening = open(directory);
      expect(await codeOf(opening)).toBe('format');
      await expect(opening).rejects.toThrow(message);
      expect(readFileSync(path, 'utf8')).toContain(`"formatVersion":${formatVersion}`);
    }),
  );

  it('a batch', () =>
    withDirectory(async (directory) => {
      const { store } = await openStore({ directory, index: new MemoryIndex() });
      const log = await store.openPartition(PARTITION);
      await append(log, [record('one')]).flushed;
      await append(log, [record('two')]).flushed;
      await store.close();
      const path = join(directory, LOG, fileNames.segmentFileName(1, 0));
      const bytes = readFileSync(path);
      const view = frame.viewOf(bytes);
      const second = frame.batchByteLengthAt(view, 0);
      bytes[second + frame.BATCH_VERSION_AT] = 2;
      const checksum = frame.batchChecksum(bytes, view, second, frame.batchByteLengthAt(view, second));
      view.setUint32(second + frame.BATCH_CHECKSUM_AT, checksum);
      writeFileSync(path, bytes);
      writeFileSync(join(directory, LOG, fileNames.CHECKPOINT_FILE), '');
      const opening = open(directory);
      expect(await codeOf(opening)).toBe('format');
      await expect(opening).rejects.toThrow(message);
      expect(readFileSync(path).equals(bytes)).toBe(true);
    }));
});
