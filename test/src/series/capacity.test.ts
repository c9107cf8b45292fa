import { EventEmitter } from 'node:events';
import { describe, expect, it } from 'vitest';
import { BlockCache } from '../../../src/series/block-cache.ts';
import { ScanThreads } from '../../../src/series/scan-threads.ts';
import { TestClock } from '../../helpers/clocks.ts';

describe('the scan threads', () => {
  function open(countMax = 1, isMemoryTight = false) {
    const clock = new TestClock();
    const workers = [];
    const started = [];
    const start = () => {
      const worker = Object.assign(new EventEmitter(), {
        postMessage: ({ name }) => started.push(name),
        unref() {},
        terminate: async () => worker.emit('exit', 1),
      });
      workers.push(worker);
      return worker;
    };
    const threads = new ScanThreads(countMax, start, clock, () => isMemoryTight);
    const run = (name, isWanted = true) => threads.run(name[0], { name, source: {} }, () => isWanted);
    return { clock, workers, started, run };
  }

  it('serve owners in turns, and drop the jobs of a client that left', async () => {
    const { workers, started, run } = open();
    const jobs = [run('a1'), run('a2'), run('a3'), run('a4'), run('c1', false), run('b1')];
    for (let count = 0; count < 5; count++) workers[0].emit('message', {});
    await Promise.all(jobs);
    expect(started).toEqual(['a1', 'a2', 'b1', 'a3', 'a4']);
  });

  it('are one short-lived thread while memory is tight', () => {
    const { clock, workers, run } = open(4, true);
    for (const name of ['a1', 'b1']) void run(name);
    for (let count = 0; count < 2; count++) workers[0].emit('message', {});
    expect(workers).toHaveLength(1);
    clock.advance(2000);
    void run('a2');
    expect(workers).toHaveLength(2);
  });

  it('replace a thread that failed or was idle', async () => {
    const { clock, workers, run } = open();
    const [failed, next] = [run('a1'), run('b1')];
    workers[0].emit('error', new Error('out of memory'));
    workers[0].emit('exit', 1);
    await expect(failed).rejects.toThrow('out of memory');
    workers[1].emit('message', 'done');
    expect(await next).toBe('done');
    clock.advance(600_000);
    void run('a2');
    expect(workers).toHaveLength(3);
  });
});

describe('the block cache', () => {
  const block = (start, scannedBytes = 1 << 24) => ({
    start,
    end: start + 1,
    minMs: 0,
    maxMs: 0,
    scannedBytes,
    bucketBytes: 10_000,
  });
  const starts = (cache, key, logStart = 0) =>
    cache.find(key, { start: 0, end: 1000 }, logStart).map(({ start }) => start);

  it('stays within its budget, and evicts only for a later query', () => {
    let nowMs = 0;
    const cache = new BlockCache(35_000, () => nowMs);
    for (let start = 0; start < 10; start++) cache.add('a', block(start), 0);
    expect(starts(cache, 'a')).toEqual([0, 1, 2]);
    nowMs = 1;
    cache.add('b', block(0), 1);
    expect([starts(cache, 'a'), starts(cache, 'b')]).toEqual([[1, 2], [0]]);
    expect([starts(cache, 'a', 5), starts(cache, 'b', 5), cache.byteLength]).toEqual([[], [], 0]);
  });

  it('joins the small blocks of refreshes, and expires provisional ones', () => {
    let nowMs = 0;
    const cache = new BlockCache(1e6, () => nowMs);
    for (let start = 0; start < 100; start++)
      cache.add('a', block(start, 100), 0, start === 50 ? 10 : undefined);
    expect(cache.find('a', { start: 0, end: 1000 }, 0)).toMatchObject([{ start: 0, end: 100 }]);
    nowMs = 10;
    expect(starts(cache, 'a')).toEqual([]);
  });
});
