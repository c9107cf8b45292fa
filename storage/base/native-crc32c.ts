// Selects the native CRC-32C. The library's current build runs on every CPU. On x86-64, its last build that requires
// SSE 4.2 is six times faster, but loading it on another CPU, such as QEMU's default, ends the process with SIGILL.
import { closeSync, openSync, readSync } from 'node:fs';
import { createRequire } from 'node:module';

type Library = Pick<typeof import('@node-rs/crc32'), 'crc32c'>;

/** Covers the first processor's flags. Reading all processors is slow on a large machine. */
const CPU_INFO_BYTES = 4096;

export function loadNativeCrc32c(
  load: (name: string) => Library = createRequire(import.meta.url),
  cpuInfo: () => string = readCpuInfo,
): Library['crc32c'] {
  try {
    if (/^flags\s*:.* sse4_2\s/m.test(cpuInfo())) return load('crc32-sse42').crc32c;
  } catch {
    // There is no /proc, or the optional package is not installed.
  }
  return load('@node-rs/crc32').crc32c;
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
