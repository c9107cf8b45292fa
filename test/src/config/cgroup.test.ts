import { expect, it } from 'vitest';
import { cgroupOf } from '../../helpers/cgroup.ts';

it.each([
  ['no cgroup', '', {}, Infinity],
  ['no limit', '0::/a', { 'a/memory.max': 'max' }, Infinity],
  ['a container', '0::/', { 'memory.max': 500 }, 500],
  ['a parent', '0::/a/b/c', { 'a/memory.max': 500, 'a/b/memory.max': 'max', 'a/b/c/memory.max': 900 }, 500],
  ['memory.high', '0::/a', { 'a/memory.max': 900, 'a/memory.high': 500 }, 500],
  ['a parent in version 1', '4:memory:/a/b\n0::/', { 'memory/a/memory.limit_in_bytes': 500 }, 500],
])('finds the limit with %s', (_name, membership, files, limitBytes) => {
  const cgroup = cgroupOf(membership, files);
  expect([cgroup.limitBytes, cgroup.measure()]).toEqual([limitBytes, undefined]);
});

it('measures the fullest cgroup, with sockets and tmpfs but without caches', () => {
  const cgroup = cgroupOf('0::/slice/hub', {
    'slice/memory.max': 1000,
    'slice/memory.current': 990,
    'slice/memory.stat':
      'anon 500\nfile 170\nsock 300\nshmem 20\ninactive_file 100\nactive_file 50\nslab_reclaimable 10',
    'slice/hub/memory.max': 800,
    'slice/hub/memory.current': 500,
    'slice/hub/memory.stat': 'anon 200\nsock 300',
  });
  expect(cgroup.measure()).toEqual({ limitBytes: 1000, usedBytes: 830, socketBytes: 300, outsideBytes: 630 });
});

it("counts only the own cgroup against a parent's memory.high", () => {
  const cgroup = cgroupOf('0::/slice/hub', {
    'slice/memory.high': 2000,
    'slice/memory.current': 2000,
    'slice/memory.stat': 'anon 1900\nsock 100',
    'slice/hub/memory.current': 110,
    'slice/hub/memory.stat': 'anon 100\nsock 10',
  });
  expect(cgroup.measure()).toEqual({ limitBytes: 2000, usedBytes: 110, socketBytes: 10, outsideBytes: 10 });
});
