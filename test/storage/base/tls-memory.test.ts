import { describe, expect, it } from 'vitest';
import { FairShare } from '../../../storage/base/fair-share.ts';
import { TlsMemory } from '../../../storage/base/tls-memory.ts';

const MIB = 1024 * 1024;

function measure(tls: TlsMemory, connections: number, kibEach: number): TlsMemory {
  tls.connections = connections;
  tls.calibrate(() => 50 * MIB + connections * kibEach * 1024);
  return tls;
}

describe('the measured limit of a listener', () => {
  it('does not apply before a measurement, as in an embedded hub', () => {
    expect(new TlsMemory(512 * MIB).listenerLimit(0)).toBe(Infinity);
  });

  it('recovers when other work has freed its native memory', () => {
    const tls = measure(new TlsMemory(512 * MIB), 100, 2000);
    expect(tls.listenerLimit(100)).toBe(2886);
    expect(measure(tls, 100, 24).listenerLimit(100)).toBe(4415);
  });

  it('keeps the places of admitted devices when a reconnection has fragmented the memory', () => {
    const tls = measure(new TlsMemory(512 * MIB), 3000, 42);
    const limit = tls.listenerLimit(3000);
    measure(measure(tls, 3600, 42), 3601, 50);
    expect(tls.capacity).toBeLessThan(3400);
    tls.connections = 0;
    expect(tls.listenerLimit(0)).toBe(limit);
  });

  it('keeps the places of devices that share a login', () => {
    const tls = measure(measure(new TlsMemory(512 * MIB), 3200, 42), 3200, 50);
    expect(new FairShare(tls.listenerLimit(3200)).refusal('fleet', 3200)).toBeUndefined();
    expect(tls.listenerLimit(3200)).toBeLessThan(3600);
  });

  it('does not rise with connections that other listeners add to a full hub', () => {
    const tls = measure(new TlsMemory(512 * MIB), 3000, 42);
    const limit = tls.listenerLimit(3000);
    measure(tls, limit + 5, 42).connections = 0;
    expect(tls.listenerLimit(0)).toBe(limit);
  });

  it('counts the other listeners, but leaves room for a backend', () => {
    const tls = measure(new TlsMemory(512 * MIB), 4400, 24);
    expect([tls.listenerLimit(2200), tls.listenerLimit(0)]).toEqual([2215, 1000]);
  });
});
