import { describe, expect, it } from 'vitest';
import { type BufferAccount, ClientBuffers } from '../../../storage/base/client-buffers.ts';
import { type WorkLease, WorkMemory } from '../../../storage/base/work-memory.ts';

const MIB = 1024 ** 2;

describe('ClientBuffers', () => {
  function openBuffers() {
    const timers = new Set<() => void>();
    const buffers = new ClientBuffers(96 * MIB, {
      setTimer: (_delayMs, callback) => {
        timers.add(callback);
        return { cancel: () => void timers.delete(callback) };
      },
    });
    const evicted: string[] = [];
    const open = (owner: string, name: string, bytes: number): BufferAccount => {
      const account = buffers.open(owner, () => {
        evicted.push(name);
        account.close();
      });
      account.set(bytes);
      return account;
    };
    const passStallTime = (): void => {
      for (const timer of [...timers]) if (timers.delete(timer)) timer();
    };
    return { buffers, evicted, open, passStallTime };
  }

  it('leaves room for another owner, however much the first holds', () => {
    const { open } = openBuffers();
    const [greedy, other] = [open('greedy', 'a', 32 * MIB), open('other', 'b', 0)];
    expect([greedy.room(), other.room()]).toEqual([0, 32 * MIB]);
    greedy.set(90 * MIB);
    expect(other.room()).toBe(12 * MIB);
  });

  it('lets the requests of an owner without room grow one at a time', async () => {
    const { open } = openBuffers();
    const accounts = ['a', 'b', 'c'].map((name) => open('user', name, 20 * MIB));
    const growing: number[] = [];
    const ask = (index: number): void => {
      if (accounts[index]?.mayGrow(() => ask(index))) growing.push(index);
    };
    for (const index of accounts.keys()) ask(index);
    expect(growing).toEqual([0]);
    accounts[0]?.set(0);
    await Promise.resolve();
    expect(growing).toEqual([0, 1]);
  });

  it('evicts from the largest owner at the limit, and spares its small connections', () => {
    const { buffers, evicted, open } = openBuffers();
    open('other', 'old', 20 * MIB);
    open('greedy', 'polling', 100);
    for (const name of ['a', 'b', 'c']) open('greedy', name, 24 * MIB);
    open('other', 'new', 8 * MIB);
    expect(evicted).toEqual(['a']);
    expect(buffers.byteLength).toBe(76 * MIB + 100);
  });

  it('evicts a stalled account only while its owner is short of room', () => {
    const { evicted, open, passStallTime } = openBuffers();
    open('other', 'idle', MIB).room();
    const active = open('user', 'active', 20 * MIB);
    open('user', 'stalled', 20 * MIB).room();
    active.set(19 * MIB);
    passStallTime();
    expect(evicted).toEqual(['stalled']);
  });

  it('does not count the wait for room as a stall', async () => {
    const { evicted, open, passStallTime } = openBuffers();
    const [first, second] = [open('user', 'first', 20 * MIB), open('user', 'second', 40 * MIB)];
    const ask = (): boolean => second.mayGrow(ask);
    expect([first.mayGrow(() => {}), ask()]).toEqual([true, false]);
    first.set(0);
    await Promise.resolve();
    passStallTime();
    expect(evicted).toEqual([]);
    passStallTime();
    expect(evicted).toEqual(['second']);
  });

  it('measures a stall from the time that an account becomes large', () => {
    const { evicted, open, passStallTime } = openBuffers();
    const queued = open('user', 'queued', 100);
    open('user', 'stalled', 40 * MIB).room();
    queued.set(40 * MIB);
    passStallTime();
    expect(evicted).toEqual(['stalled']);
    passStallTime();
    expect(evicted).toEqual(['stalled', 'queued']);
  });

  it('moves the bytes of an account to its new owner', () => {
    const { buffers, open } = openBuffers();
    const [account, other] = [open('', 'a', 32 * MIB), open('user', 'b', 0)];
    account.setOwner('user');
    expect([other.room(), buffers.byteLength]).toEqual([0, 32 * MIB]);
  });
});

describe('WorkMemory', () => {
  it('runs oversized work alone for its owner, without blocking another owner', async () => {
    const memory = new WorkMemory(64);
    const first = memory.reserve('greedy', 1000) as WorkLease;
    const second = memory.reserve('greedy', 1000);
    expect(second).toBeInstanceOf(Promise);
    const other = memory.reserve('other', 1000) as WorkLease;
    expect(memory.byteLength).toBe(64);
    for (const lease of [first, first, other]) lease.release();
    (await second).release();
    expect(memory.byteLength).toBe(0);
  });

  it('serves waiting owners in turn', async () => {
    const memory = new WorkMemory(64);
    const leases = ['x', 'y'].map((owner) => memory.reserve(owner, 32) as WorkLease);
    const order: string[] = [];
    const runs = ['a', 'a', 'a', 'b'].map(async (owner) => {
      const lease = await memory.reserve(owner, 32);
      order.push(owner);
      lease.release();
    });
    leases[0]?.release();
    await Promise.all(runs);
    expect(order).toEqual(['a', 'b', 'a', 'a']);
  });
});
