// Selects the native CRC-32C. The library's current build runs on every CPU. On x86-64, an earlier build that requires
// SSE 4.2 is six times faster, but loading it on another CPU, such as QEMU's default, ends the process with SIGILL.
import { closeSync, openSync, readSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { crc32c } from '@node-rs/crc32';
import { requireNative } from './native-module.ts';

type Crc32c = typeof crc32c;

/** Covers the first processor's flags. Reading all processors is slow on a large machine. */
const CPU_INFO_BYTES = 4096;

export function selectNativeCrc32c(cpuInfo = readCpuInfo, loadSse42 = loadSse42Build): Crc32c {
  try {
    if (/^flags\s*:.* sse4_2\s/m.test(cpuInfo())) return loadSse42();
  } catch {
    // There is no /proc, or the optional package is not installed.
  }
  return requireNative<{ crc32c: Crc32c }>('@node-rs/crc32').crc32c;
}

function loadSse42Build(): Crc32c {
  return createRequire(import.meta.url)('crc32-sse42').crc32c;
}

function readCpuInfo(): string {
  const descriptor = openSync('/proc/cpuinfo', 'r');
  try {
    const bytes = Buffer.alloc(CPU_INFO_BYTES);
    return bytes.toString('latin1', 0, readSync(descriptor, bytes));
  } finally {
    closeSync(descriptor);
  }
}
