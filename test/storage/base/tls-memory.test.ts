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
    expect(tls.listenerLimit(100)).toBe(3263);
    expect(measure(tls, 100, 24).listenerLimit(100)).toBe(5361);
  });

  it('keeps the places of admitted devices when a reconnection has fragmented the memory', () => {
    const tls = measure(new TlsMemory(512 * MIB), 3500, 42);
    const limit = tls.listenerLimit(3500);
    measure(measure(tls, 4200, 42), 4201, 50);
    expect(tls.capacity).toBeLessThan(3900);
    tls.connections = 0;
    expect(tls.listenerLimit(0)).toBe(limit);
  });

  it('keeps the places of devices that share a login', () => {
    const tls = measure(measure(new TlsMemory(512 * MIB), 3700, 42), 3700, 50);
    expect(new FairShare(tls.listenerLimit(3700)).refusal('fleet', 3700)).toBeUndefined();
    expect(tls.listenerLimit(3700)).toBeLessThan(4200);
  });

  it('does not rise with connections that other listeners add to a full hub', () => {
    const tls = measure(new TlsMemory(512 * MIB), 3500, 42);
    const limit = tls.listenerLimit(3500);
    measure(tls, limit + 5, 42).connections = 0;
    expect(tls.listenerLimit(0)).toBe(limit);
  });

  it('counts the other listeners, but leaves room for a backend', () => {
    const tls = measure(new TlsMemory(512 * MIB), 5400, 24);
    expect([tls.listenerLimit(2700), tls.listenerLimit(0)]).toEqual([2661, 1000]);
  });
});
