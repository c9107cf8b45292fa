// The protocol that writes each file once, on a store in memory that fails, loses responses and delays requests.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { NO_POSITION } from '../../../../src/features/sinks/position.ts';
import { Archive } from '../../../../src/features/sinks/writers/parquet/archive.ts';
import { Journal } from '../../../../src/features/sinks/writers/parquet/journal.ts';
import { neverAborted, SOURCE } from '../../../helpers/sink-writer.ts';
import { testRandom } from '../../../helpers/test-random.ts';

const signal = neverAborted();
const failure = (code: string) => Object.assign(new Error(code), { code });

/** @param around runs each request */
function archiveOn(objects: Map<string, Buffer>, around = async (request) => request(), columns = []) {
  const store = {
    put: (key, bytes) =>
      around(() => {
        if (objects.has(key)) throw failure('exists');
        objects.set(key, Buffer.from(bytes));
      }),
    get: (key) => around(() => objects.get(key) ?? Promise.reject(failure('missing'))),
    delete: (key) => around(() => objects.delete(key)),
    async *list(prefix) {
      const keys = await around(() => [...objects.keys()].filter((key) => key.startsWith(prefix)).sort());
      yield* keys.map((key) => ({ key }));
    },
  };
  return new Archive({ clusterId: 'edge', sink: { name: 'out' } }, { displayUrl: 'memory', columns }, store);
}

const positionAt = (offset: number) => ({ ...NO_POSITION, offset, writtenEnd: offset });

async function open(archive: Archive) {
  const journal = new Journal(archive, SOURCE);
  const last = await journal.read(signal);
  const offset = last?.position.offset ?? 0;
  await journal.takeOver(last, positionAt(offset), signal);
  return { journal, offset };
}

/** Each offset is a line of a file. */
function commit(journal: Journal, start: number, end: number) {
  const offsets = Array.from({ length: end - start }, (_, index) => start + index);
  const files = [...Map.groupBy(offsets, (offset) => `2027-01-0${1 + (offset % 3)}`)];
  return journal.commit(
    positionAt(end),
    files.map(([day, lines]) => ({ day, bytes: Buffer.from(lines.join('\n')) })),
    signal,
  );
}

const writtenOffsets = (objects: Map<string, Buffer>) =>
  [...objects]
    .filter(([key]) => key.endsWith('.parquet'))
    .flatMap(([, bytes]) => String(bytes).split('\n').map(Number))
    .sort((a, b) => a - b);

it('writes every offset once while three writers race, stall, fail and lose responses', async () => {
  const random = testRandom();
  const END = 60;
  const pause = async (turns: number) => {
    for (let turn = 0; turn < turns; turn++) await undefined;
  };
  for (let round = 0; round < 40; round++) {
    const objects = new Map<string, Buffer>();
    const lateRequests = [];
    const archive = archiveOn(objects, async (request) => {
      await pause(random.below(12) === 0 ? random.below(1500) : random.below(3));
      const fault = random.below(60);
      if (fault === 0) await request();
      if (fault === 1)
        lateRequests.push(
          pause(random.below(1500))
            .then(request)
            .catch(() => {}),
        );
      if (fault <= 2) throw failure('unavailable');
      return request();
    });
    const write = async () => {
      for (let offset = 0; offset < END; await pause(random.below(3000))) {
        try {
          const opened = await open(archive);
          for (offset = opened.offset; offset < END;) {
            const end = Math.min(END, offset + 1 + random.below(5));
            await commit(opened.journal, offset, end);
            offset = end;
          }
        } catch (error) {
          if (error.code !== 'unavailable' && error.code !== 'fenced') throw error;
        }
      }
    };
    await Promise.all([write(), write(), write()]);
    await Promise.all(lateRequests);
    expect((await open(archiveOn(objects))).offset).toBe(END);
    expect(writtenOffsets(objects)).toEqual([...Array(END).keys()]);
    expect([...objects.keys()].filter((key) => !key.endsWith('.parquet'))).toHaveLength(1);
  }
});

it('does not bring back a file that a user has deleted', async () => {
  const objects = new Map<string, Buffer>();
  await commit((await open(archiveOn(objects))).journal, 0, 3);
  for (const key of objects.keys()) if (key.endsWith('.parquet')) objects.delete(key);
  expect((await open(archiveOn(objects))).offset).toBe(3);
  expect(writtenOffsets(objects)).toEqual([]);
});

function readFixture(name: string) {
  const fixture = readFileSync(new URL(`../../../fixtures/${name}`, import.meta.url), 'utf8');
  return new Map(Object.entries(JSON.parse(fixture)).map(([key, text]) => [key, Buffer.from(text)]));
}

it('begins a target with microseconds as in parquet-state-2.json, and opens that', async () => {
  const columns = [{ name: 'at', type: 'timestamp', from: { part: 'value', path: ['t'] } }];
  const objects = new Map<string, Buffer>();
  await archiveOn(objects, undefined, columns).claim(false, signal);
  expect(objects).toEqual(readFixture('parquet-state-2.json'));
  const archive = archiveOn(readFixture('parquet-state-2.json'), undefined, columns);
  await archive.claim(true, signal);
  expect(archive.layout.hasNanoseconds).toBeUndefined();
});

it('completes the interrupted commit in parquet-state-1.json', async () => {
  const objects = readFixture('parquet-state-1.json');
  await archiveOn(objects).claim(true, signal);
  expect((await open(archiveOn(objects))).offset).toBe(3);
  expect(writtenOffsets(objects)).toEqual([0, 1, 2]);
});
