// Producing and reading records over HTTP.
import { test } from '@fast-check/vitest';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type AdminFixture, openAdmin } from '../admin-fixture.ts';

interface Line {
  readonly partition: number;
  readonly offset: number;
  readonly key: unknown;
  readonly keyEncoding: string | null;
  readonly value: unknown;
  readonly valueEncoding: string | null;
  readonly end?: { readonly records: number; readonly scannedBytes: number; readonly next: string | null };
}

let admin: AdminFixture;

beforeAll(async () => {
  admin = await openAdmin();
});
afterAll(() => admin.close());

async function topic(name: string, partitions = 1): Promise<void> {
  await admin.hub.topics.create({ name, partitions, replicationFactor: 1, config: {} });
}

async function read(path: string): Promise<{ records: Line[]; end: NonNullable<Line['end']>; text: string }> {
  const { status, text } = await admin.call(`/api/v1/topics/${path}`);
  expect([status, status === 200 ? '' : text]).toEqual([200, '']);
  const lines = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Line);
  return { records: lines.slice(0, -1), end: lines.at(-1)!.end!, text };
}

/** Arbitrary binary data, Unicode text and JSON. */
const anyBytes = fc.oneof(
  fc.uint8Array({ maxLength: 600 }),
  fc.string({ unit: 'binary', maxLength: 600 }).map((text) => Uint8Array.from(Buffer.from(text))),
  fc.json().map((text) => Uint8Array.from(Buffer.from(text))),
);

function decodeField(field: unknown, encoding: string | null): Buffer {
  if (encoding === 'json') return Buffer.from(JSON.stringify(field));
  return Buffer.from(field as string, encoding as 'utf8' | 'base64');
}

/** Normalizes JSON and leaves other bytes unchanged. */
function jsonOrSame(bytes: Uint8Array): Buffer {
  const text = Buffer.from(bytes).toString();
  try {
    return Buffer.from(JSON.stringify(JSON.parse(text)));
  } catch {
    return Buffer.from(bytes);
  }
}

describe('record encoding', () => {
  beforeAll(async () => {
    await topic('shown');
    await admin.append('shown', 0, [
      {
        timestampMs: 5,
        key: 'k',
        value: 'tëxt',
        headers: [
          ['h', 'v'],
          ['h', null],
          ['', ''],
        ],
      },
      { timestampMs: 6, key: null, value: null },
      { timestampMs: 7, key: '', value: '' },
      { timestampMs: 8, key: Buffer.from([0xff]), value: Buffer.from([0x00, 0xff]) },
      {
        timestampMs: 9,
        key: '12345678901234567890',
        value: '{"id": 12345678901234567890,\n "id": 1.10, "s":"a\\nb"}',
      },
      { timestampMs: 10, value: 'not JSON' },
    ]);
  });

  it('preserves bytes and distinguishes null from empty', async () => {
    const { records } = await read('shown/records');
    expect(records.slice(0, 4)).toEqual([
      {
        topic: 'shown',
        partition: 0,
        offset: 0,
        timestampMs: 5,
        timestampType: 'CreateTime',
        key: 'k',
        keyEncoding: 'utf8',
        value: 'tëxt',
        valueEncoding: 'utf8',
        headers: [
          { name: 'h', value: 'v', valueEncoding: 'utf8' },
          { name: 'h', value: null, valueEncoding: null },
          { name: '', value: '', valueEncoding: 'utf8' },
        ],
      },
      expect.objectContaining({ key: null, keyEncoding: null, value: null, valueEncoding: null }),
      expect.objectContaining({ key: '', keyEncoding: 'utf8', value: '', valueEncoding: 'utf8' }),
      expect.objectContaining({ key: '/w==', keyEncoding: 'base64', value: 'AP8=', valueEncoding: 'base64' }),
    ]);
  });

  it('preserves JSON text apart from line breaks', async () => {
    const { text, records } = await read('shown/records?valueEncoding=json&keyEncoding=json');
    expect(text).toContain('"key":12345678901234567890,"keyEncoding":"json"');
    expect(text).toContain(
      '"value":{"id": 12345678901234567890,  "id": 1.10, "s":"a\\nb"},"valueEncoding":"json"',
    );
    expect(records[5]).toMatchObject({ value: 'not JSON', valueEncoding: 'utf8' });
    expect(records[3]).toMatchObject({ valueEncoding: 'base64' });
  });

  it('uses base64 on request', async () => {
    const { records } = await read('shown/records?valueEncoding=base64&limit=1');
    expect(records).toMatchObject([
      { value: Buffer.from('tëxt').toString('base64'), valueEncoding: 'base64' },
    ]);
  });
});

describe('range reads', () => {
  beforeAll(async () => {
    await topic('many', 3);
    for (const [partition, times] of [
      [0, [10, 40, 70]],
      [1, [20, 50, 80]],
      [2, [30, 60, 5]],
    ] as const) {
      for (const timestampMs of times)
        await admin.append('many', partition, [
          { timestampMs, key: `k${partition}`, value: `at ${timestampMs}` },
        ]);
    }
  });

  const positions = async (query: string): Promise<string[]> =>
    (await read(`many/records${query}`)).records.map(({ partition, offset }) => `${partition}:${offset}`);

  it("merges by timestamp and keeps each partition's order", async () => {
    expect(await positions('')).toEqual(['0:0', '1:0', '2:0', '0:1', '1:1', '2:1', '2:2', '0:2', '1:2']);
  });

  it.each([
    ['?from=1&to=2', ['0:1', '1:1', '2:1']],
    ['?from=-1', ['2:2', '0:2', '1:2']],
    ['?from=@1970-01-01T00:00:00.045Z&partition=0,1', ['1:1', '0:2', '1:2']],
    ['?to=@1970-01-01T00:00:00.045Z&partition=0,1', ['0:0', '1:0', '0:1']],
    ['?from=end', []],
    ['?from=latest&to=start', []],
    ['?from=500', []],
    ['?partition=2&limit=2', ['2:0', '2:1']],
    ['?key=k1', ['1:0', '1:1', '1:2']],
    ['?key=k', []],
    ['?contains=t%205', ['2:2', '1:1']],
    ['?contains=k2&key=k2&from=1', ['2:1', '2:2']],
    ['?contains=', ['0:0', '1:0', '2:0', '0:1', '1:1', '2:1', '2:2', '0:2', '1:2']],
  ])('%s', async (query, expected) => {
    expect(await positions(query)).toEqual(expected);
  });

  it('paginates up to the initial end offsets without duplicates', async () => {
    const seen: string[] = [];
    let next: string | null | undefined;
    for (let page = 0; next !== null; page++) {
      const { records, end } = await read(`many/records?limit=2${next ? `&cursor=${next}` : ''}`);
      seen.push(...records.map(({ partition, offset }) => `${partition}:${offset}`));
      expect(end.records).toBe(records.length);
      next = end.next;
      if (page === 0) await admin.append('many', 0, [{ timestampMs: 1, value: 'too late' }]);
    }
    expect(seen).toEqual(await positions('?to=3'));
  });
});

describe('producing', () => {
  const post = (path: string, body: unknown, type = 'application/json') =>
    admin.call({
      method: 'POST',
      path: `/api/v1/topics/${path}/records`,
      body: typeof body === 'string' ? body : JSON.stringify(body),
      headers: { 'content-type': type },
    });
  const lines = (...records: readonly unknown[]) =>
    records.map((record) => JSON.stringify(record)).join('\n');

  it('round-trips a record', async () => {
    await topic('sent');
    const sent = {
      key: 'k',
      value: 'AP8=',
      valueEncoding: 'base64',
      headers: [
        { name: 'h', value: 'v' },
        { name: 'h', value: null },
      ],
      timestampMs: 1234,
    };
    expect((await post('sent', sent)).body).toEqual({ records: [{ partition: 0, offset: 0 }] });
    const { records } = await read('sent/records');
    expect(records).toMatchObject([
      {
        ...sent,
        headers: [
          { name: 'h', value: 'v' },
          { name: 'h', value: null },
        ],
      },
    ]);
  });

  it('stores JSON text without losing precision', async () => {
    await topic('texts');
    const body =
      '{"value" : {"n": 12345678901234567890.10, "n":1e400}, "k\\u0065y":[1,\n2] ,"timestampMs":1}';
    expect((await post('texts', body)).status).toBe(200);
    const { text } = await read('texts/records?keyEncoding=json&valueEncoding=json');
    expect(text).toContain('"key":[1, 2],"keyEncoding":"json"');
    expect(text).toContain('"value":{"n": 12345678901234567890.10, "n":1e400},"valueEncoding":"json"');
  });

  it('partitions by key and preserves order', async () => {
    await topic('keyed', 5);
    const sent = Array.from({ length: 200 }, (_, index) => ({ key: `key-${index % 7}`, value: `${index}` }));
    const { body } = await post('keyed', lines(...sent), 'application/x-ndjson');
    const { records } = body as { records: { partition: number; offset: number }[] };
    for (const [index, { partition }] of records.entries())
      expect(partition).toBe(admin.hub.partitionFor(Buffer.from(sent[index]!.key), 5));
    for (const number of [0, 1, 2, 3, 4]) {
      const values = (await read(`keyed/records?partition=${number}`)).records.map(({ value }) =>
        Number(value),
      );
      expect(values).toEqual([...values].sort((a, b) => a - b));
    }
  });

  it('accepts a byte order mark and multi-byte text in JSON and NDJSON', async () => {
    await topic('marked');
    await post('marked', '\uFEFF{"value":"é"}', 'application/json');
    await post('marked', `\uFEFF${lines({ value: '温度' }, { value: 'a' })}`, 'application/x-ndjson');
    expect((await read('marked/records')).records.map(({ value }) => value)).toEqual(['é', '温度', 'a']);
  });

  it('appends nothing if one line is invalid', async () => {
    await topic('whole');
    const response = await post(
      'whole',
      lines({ value: 'a' }, { value: 1, valueEncoding: 'utf8' }),
      'application/x-ndjson',
    );
    expect([response.status, response.body]).toMatchObject([400, { error: { field: 'records.1.value' } }]);
    expect((await read('whole/records')).records).toEqual([]);
  });

  it('reports per-record results after a partial failure', async () => {
    await topic('part', 2);
    const full = admin.hub.topics.partition('part', 1)!;
    const append = full.append;
    full.append = () => ({ refused: 'disk-full', message: 'the disk is full' });
    const { status, body } = await post(
      'part',
      lines({ value: 'a', partition: 0 }, { value: 'b', partition: 1 }),
      'application/x-ndjson',
    );
    full.append = append;
    expect([status, body]).toMatchObject([
      507,
      {
        error: { code: 'disk_full', message: '1 of 2 records were not appended: the disk is full' },
        records: [
          { partition: 0, offset: 0 },
          { partition: 1, error: { code: 'disk_full' } },
        ],
      },
    ]);
  });
});

describe('arbitrary bytes', () => {
  test.prop([fc.array(fc.tuple(anyBytes, anyBytes), { minLength: 1, maxLength: 50 })], { numRuns: 20 })(
    'round-trip in every encoding',
    async (pairs) => {
      await topic('any');
      const partition = admin.hub.topics.partition('any', 0)!;
      const from = partition.highWatermark;
      await admin.append(
        'any',
        0,
        pairs.map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) })),
      );
      for (const encoding of ['utf8', 'base64', 'json']) {
        const { records } = await read(
          `any/records?from=${from}&keyEncoding=${encoding}&valueEncoding=${encoding}`,
        );
        for (const [index, { key, keyEncoding, value, valueEncoding }] of records.entries()) {
          const decoded = [decodeField(key, keyEncoding), decodeField(value, valueEncoding)];
          expect(decoded).toEqual(
            pairs[index]!.map((bytes) => (encoding === 'json' ? jsonOrSame(bytes) : Buffer.from(bytes))),
          );
        }
      }
    },
  );
});

it.each([1, 1000])('reads a range of bare Unix times in units of %d ms', async (unitMs) => {
  const name = `unix-${unitMs}`;
  await topic(name);
  const startMs = Math.floor(admin.hub.clock.now() / 1000) * 1000 - 10_000;
  await admin.append(
    name,
    0,
    [0, 1, 2].map((second) => ({ value: `v${second}`, timestampMs: startMs + second * 1000 })),
  );
  const [from, to] = [1000, 2000].map((ms) => (startMs + ms) / unitMs);
  const { records } = await read(`${name}/records?from=${from}&to=${to}`);
  expect(records.map(({ value }) => value)).toEqual(['v1']);
});
