// Sharing one limit among owners.
import { describe, expect, it } from 'vitest';
import { FairShare } from '../../../storage/base/fair-share.ts';

function takeAll(share: FairShare, owner: string | undefined): number {
  while (share.tryTake(owner));
  return share.heldBy(owner);
}

describe('FairShare', () => {
  it('stops a greedy owner at nine tenths and leaves room for each further owner', () => {
    const share = new FairShare(1000);
    expect(['a', 'b', 'c', 'd'].map((owner) => takeAll(share, owner))).toEqual([900, 34, 22, 15]);
    expect(share.refusal('a')).toBe('reserved');
    expect(share.total).toBe(971);
  });

  it('gives the last unit to an owner that holds nothing, and never exceeds the limit', () => {
    const share = new FairShare(100);
    takeAll(share, 'greedy');
    for (let owner = 0; owner < 10; owner++) expect(share.tryTake(`user${owner}`)).toBe(true);
    expect(share.refusal('late')).toBe('full');
  });

  it('gives the whole limit to the only owner of a hub without logins', () => {
    expect(takeAll(new FairShare(1000), undefined)).toBe(1000);
  });

  it('refuses one request that would take the reserve', () => {
    const share = new FairShare(1000);
    expect(share.refusal('a', 901)).toBe('reserved');
    expect(share.tryTake('a', 900)).toBe(true);
    expect(share.refusal('b', 51)).toBe('reserved');
    expect(share.tryTake('b', 50)).toBe(true);
  });

  it('keeps what is held above a lowered limit, and admits again after releases', () => {
    const share = new FairShare(1000);
    share.take('a', 500);
    share.limit = 100;
    expect(share.refusal('b')).toBe('full');
    expect(share.refusal('a', 0)).toBeUndefined();
    share.release('a', 500);
    expect(share.holdings.size).toBe(0);
    expect(share.tryTake('b')).toBe(true);
    expect(() => share.release('b', 2)).toThrow('no more than it holds');
  });
});
