// Memory limits, scan limits and isolation of range reads.
import { once } from 'node:events';
import { connect } from 'node:net';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { ATTRIBUTE } from '../../../../protocols/mapping/attribute-names.ts';
import { encodeAttributes } from '../../../../protocols/mqtt/wire/records/record-mapping.ts';
import type { Partition, ReadOptions } from '../../../../protocols/port/index.ts';
import { type DecodingCondition, RecordFilter } from '../../../../src/admin/records/filter.ts';
import { RecordMerge } from '../../../../src/admin/records/merge.ts';
import { recordLines } from '../../../../src/admin/records/ndjson.ts';
import { type ReadBudget, RecordSource } from '../../../../src/admin/records/source.ts';
import { turns } from '../../../helpers/turns.ts';
import { type AdminFixture, openAdmin } from '../admin-fixture.ts';

const POLL_OPTIONS = { timeout: 15_000 };
const reader = { readToBuffer: (partition: Partition, options: ReadOptions) => partition.read(options) };

let admin: AdminFixture;
beforeAll(async () => {
  admin = await openAdmin();
});
afterAll(() => admin.close());

async function topic(name: string, partitions = 1): Promise<void> {
  await admin.hub.topics.create({ name, partitions, replicationFactor: 1, config: {} });
}

async function values(query: string): Promise<unknown[]> {
  const { text } = await admin.call(`/api/v1/topics/${query}`);
  const lines = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as { value?: unknown; end?: unknown });
  expect(lines.at(-1)).toMatchObject({ end: { next: null } });
  return lines.slice(0, -1).map(({ value }) => value);
}

/** Reads a whole topic, starting a new merge whenever the scan budget runs out. */
async function readAll(
  name: string,
  bounds: { readonly heldBytesMax: number; readonly bytesMax: number },
  contains?: string,
  decoding?: DecodingCondition,
): Promise<{ readonly records: string[]; readonly heldBytes: number; readonly pages: number }> {
  const { partitions } = admin.hub.topics.get(name)!;
  const records: string[] = [];
  let heldBytes = 0;
  let pages = 0;
  let spans = partitions.map(({ partition, highWatermark }) => ({ partition, from: 0, to: highWatermark }));
  while (spans.length > 0) {
    pages++;
    const budget: ReadBudget = { bytesLeft: bounds.bytesMax, heldBytes: 0, isCancelled: false };
    const filter = new RecordFilter(
      undefined,
      contains === undefined ? undefined : Buffer.from(contains),
      [],
      decoding,
    );
    const shared = { upTo: 'highWatermark', filter, readBytes: 1, budget, reader } as const;
    const sources = spans.map(
      (span) =>
        new RecordSource(partitions[span.partition]!, span, { ...shared, cursor: admin.hub.cursor() }),
    );
    const merge = new RecordMerge(sources, budget, bounds.heldBytesMax);
    await merge.open();
    for (let source = merge.current; source !== undefined; source = merge.current) {
      records.push(`${source.partition.partition}:${source.cursor.offset}`);
      heldBytes = Math.max(heldBytes, budget.heldBytes);
      await merge.next();
    }
    merge.close();
    expect(budget.heldBytes).toBe(0);
    spans = merge.remainingSpans;
  }
  return { records, heldBytes, pages };
}

describe('many partitions with large batches', () => {
  const UNLIMITED = { heldBytesMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };
  beforeAll(async () => {
    await topic('large', 12);
    for (let partition = 0; partition < 12; partition++) {
      for (let batch = 0; batch < 3; batch++) {
        const timestampMs = batch * 100 + ((partition * 7) % 12);
        const value = Buffer.alloc(20_000, `${partition}-${batch} `);
        await admin.append('large', partition, [
          { timestampMs, value },
          { timestampMs: timestampMs + 50, value },
        ]);
      }
    }
  });

  it('keeps the order under a tight memory limit', async () => {
    const { records, heldBytes } = await readAll('large', UNLIMITED);
    expect(new Set(records).size).toBe(72);
    expect(heldBytes).toBeGreaterThan(12 * 40_000);
    const limited = await readAll('large', { ...UNLIMITED, heldBytesMax: 100_000 });
    expect(limited.records).toEqual(records);
    expect(limited.heldBytes).toBeLessThan(200_000);
  });

  it('returns each record once across several scan budgets', async () => {
    const { records } = await readAll('large', UNLIMITED);
    const paged = await readAll('large', { heldBytesMax: 100_000, bytesMax: 500_000 });
    expect(paged.records).toEqual(records);
    expect(paged.pages).toBeGreaterThan(2);
    const search = await readAll('large', { heldBytesMax: 100_000, bytesMax: 200_000 }, '7-1 ');
    expect(search.records).toEqual(['7:2', '7:3']);
    expect(search.pages).toBeGreaterThan(2);
  });

  it.each([false, true])(
    'waits for a filter that decodes, with its time used up: %s',
    async (isExhausted) => {
      const { records } = await readAll('large', UNLIMITED);
      const decoding: DecodingCondition = {
        isExhausted,
        test: ({ offset }) => Promise.resolve(offset % 3 === 1),
      };
      const search = await readAll('large', { ...UNLIMITED, heldBytesMax: 100_000 }, undefined, decoding);
      expect(search.records).toEqual(records.filter((position) => /:[14]$/.test(position)));
      expect(search.pages > 1).toBe(isExhausted);
    },
  );
});

describe('transactions', () => {
  it('returns open and aborted records only with read_uncommitted', async () => {
    await topic('bank');
    const partition = admin.hub.topics.partition('bank', 0)!;
    const write = async (producerId: number, value: string): Promise<void> => {
      const bytes = Buffer.from(value);
      const options = { producerId, producerEpoch: 0, baseSequence: 0, recordCount: 1, transactional: true };
      const appended = partition.append({ acks: 'flushed', ...options }, (writer) => {
        writer.startRecord(1, bytes, -1, -1, 0);
        writer.endRecord(bytes, 0, bytes.length, null);
      });
      expect(appended.refused ?? (await appended.acknowledged).refused).toBeUndefined();
    };
    const end = (producerId: number, outcome: 'commit' | 'abort') =>
      partition.endTransaction({ producerId, producerEpoch: 0, outcome, coordinatorEpoch: 1 });
    await write(1, 'committed');
    await write(2, 'void');
    await end(1, 'commit');
    await end(2, 'abort');
    await write(3, 'open');
    await admin.append('bank', 0, [{ value: 'after', timestampMs: 1 }]);
    expect(await values('bank/records')).toEqual(['committed']);
    expect(await values('bank/records?isolation=read_uncommitted')).toEqual([
      'committed',
      'void',
      'open',
      'after',
    ]);
    expect((await admin.call('/api/v1/topics/bank/records/0/2')).body).toMatchObject({
      error: { code: 'not_found' },
    });
    expect((await admin.call('/api/v1/topics/bank/records/0/1?valueEncoding=utf8')).body).toMatchObject({
      value: 'void',
      producerId: 2,
      producerEpoch: 0,
      sequence: 0,
      transactional: true,
      batch: { baseOffset: 1, lastOffset: 1, records: 1 },
    });
  });
});

it('skips records deleted between pages', async () => {
  await topic('overtaken');
  await admin.append(
    'overtaken',
    0,
    Array.from({ length: 10 }, (_, index) => ({ value: `${index}` })),
  );
  const { text } = await admin.call('/api/v1/topics/overtaken/records?limit=1');
  const { next } = (JSON.parse(text.split('\n')[1]!) as { end: { next: string } }).end;
  await admin.hub.topics.partition('overtaken', 0)!.deleteRecords(8);
  expect(await values(`overtaken/records?cursor=${next}`)).toEqual(['8', '9']);
  await admin.hub.topics.partition('overtaken', 0)!.deleteRecords(10);
  expect(await values(`overtaken/records?cursor=${next}`)).toEqual([]);
});

it('includes MQTT attributes', async () => {
  await topic('told');
  const publish = {
    topic: Buffer.from('told/a b'),
    clientId: Buffer.from('c'),
    qos: 2,
    retain: true,
    packetId: 9,
  } as const;
  const attributes = Buffer.from(encodeAttributes(publish));
  expect(attributes.includes(ATTRIBUTE.PACKET_ID)).toBe(true);
  await admin.append('told', 0, [{ key: 'told/a b', value: 'x', attributes }]);
  const { text } = await admin.call('/api/v1/topics/told/records');
  expect(JSON.parse(text.split('\n')[0]!)).toMatchObject({
    mqtt: { topic: 'told/a b', clientId: 'c', qos: 2, retain: true },
  });
});

it('applies backpressure when the client does not read', async () => {
  await topic('slow');
  const partition = admin.hub.topics.partition('slow', 0)!;
  for (let index = 0; index < 8; index++)
    await admin.append('slow', 0, [{ value: Buffer.alloc(300_000, 'x') }]);
  const budget: ReadBudget = { bytesLeft: 1e9, heldBytes: 0, isCancelled: false };
  const shared = { upTo: 'highWatermark', readBytes: 1, budget, reader } as const;
  const filter = new RecordFilter(undefined, undefined);
  const source = new RecordSource(
    partition,
    { from: 0, to: 8 },
    { ...shared, filter, cursor: admin.hub.cursor() },
  );
  const merge = new RecordMerge([source], budget, 1e6);
  await merge.open();
  const lines = recordLines({
    onChunk() {},
    topic: 'slow',
    topicId: 'id',
    merge,
    budget,
    bytesMax: 1e9,
    limit: Number.POSITIVE_INFINITY,
    encodings: {},
    counters: { recordsDelivered: 0 },
    isAuthorized: () => true,
    onError: () => undefined,
  });
  const stream = Readable.from(lines, { objectMode: false });
  await once(stream, 'readable');
  await turns(100);
  expect(source.offset).toBeLessThan(4);
  expect(stream.readableLength).toBeLessThan(1_000_000);
  stream.destroy();
  await once(stream, 'close');
  await expect.poll(() => budget.heldBytes, POLL_OPTIONS).toBe(0);
});

it('stops scanning when the client disconnects', async () => {
  await topic('endless');
  const partition = admin.hub.topics.partition('endless', 0)!;
  for (let index = 0; index < 8; index++)
    await admin.append('endless', 0, [{ value: Buffer.alloc(300_000, 'x') }]);
  let reads = 0;
  let resume: (() => void) | undefined;
  const { read } = partition;
  partition.read = async (options) => {
    reads++;
    if (reads === 3) await new Promise<void>((resolve) => (resume = resolve));
    return read.call(partition, options);
  };
  const connections = () => admin.broker.listeners()[0]!.connections;
  const client = connect(Number(new URL(admin.url).port), '127.0.0.1');
  client.write('GET /api/v1/topics/endless/records?contains=y HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await expect.poll(() => reads, POLL_OPTIONS).toBe(3);
  const before = connections();
  client.destroy();
  await expect.poll(connections, POLL_OPTIONS).toBeLessThan(before);
  resume?.();
  await admin.call('/health/live');
  expect(reads).toBe(3);
  partition.read = read;
});

it('ends with an error line if a read fails while a chunk is being sent', async () => {
  await topic('failing');
  const partition = admin.hub.topics.partition('failing', 0)!;
  for (const fill of 'ab') await admin.append('failing', 0, [{ value: Buffer.alloc(300_000, fill) }]);
  const read = partition.read.bind(partition);
  partition.read = async (options) =>
    options.offset === 0 ? read(options) : { refused: 'storage', message: 'EIO' };
  const { text } = await admin.call('/api/v1/topics/failing/records');
  expect(JSON.parse(text.split('\n')[1]!)).toMatchObject({ end: { records: 1, error: { code: 'storage' } } });
});

it('releases a buffer whose read completes after the client has disconnected', async () => {
  await topic('late');
  for (const fill of 'ab') await admin.append('late', 0, [{ value: Buffer.alloc(300_000, fill) }]);
  const partition = admin.hub.topics.partition('late', 0)!;
  const read = partition.read.bind(partition);
  let resume: (() => void) | undefined;
  let released = 0;
  partition.read = async (options) => {
    if (options.offset > 0) await new Promise<void>((resolve) => (resume = resolve));
    return { ...(await read(options)), release: () => void released++ };
  };
  const budget: ReadBudget = { bytesLeft: 1e9, heldBytes: 0, isCancelled: false };
  const filter = new RecordFilter(undefined, undefined);
  const options = {
    upTo: 'highWatermark',
    readBytes: 1,
    budget,
    reader,
    filter,
    cursor: admin.hub.cursor(),
  } as const;
  const merge = new RecordMerge([new RecordSource(partition, { from: 0, to: 2 }, options)], budget, 1e6);
  await merge.open();
  const readAhead = merge.next();
  merge.close();
  resume!();
  await readAhead;
  expect([released, budget.heldBytes]).toEqual([2, 0]);
});

it('frees the limits of pipelined requests when the client disconnects', async () => {
  await topic('pipelined');
  const path = '/api/v1/topics/pipelined';
  const request = (route: string) => `GET ${path}/${route} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
  const status = async () => (await admin.call(`${path}/records`)).status;
  const client = connect(Number(new URL(admin.url).port), '127.0.0.1');
  client.write(request('tail') + request('records').repeat(16));
  await once(client, 'data');
  expect(await status()).toBe(429);
  client.destroy();
  await expect.poll(status, POLL_OPTIONS).toBe(200);
});
