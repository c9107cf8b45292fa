import { pathToFileURL } from 'node:url';
import { expect, it } from 'vitest';
import { run } from '../../../helpers/child.ts';

const V8_VERSION = Number.parseInt(process.versions.v8, 10);
/** The threshold is 16 MiB in V8 13, below the old generation's headroom. It is 32 MiB before, and 64 MiB after. */
const PEAK_MIB_MAX = V8_VERSION === 13 ? 24 : V8_VERSION < 13 ? 48 : 80;

it(`frees dead buffers before they take ${PEAK_MIB_MAX} MiB`, async () => {
  const script = `
    import { limitBufferGarbage } from '${pathToFileURL('dist/src/cli/server/buffer-garbage.js')}';
    limitBufferGarbage(Infinity);
    let peakBytes = 0;
    for (let count = 0; count < 500; count++) {
      Buffer.allocUnsafeSlow(2 ** 20);
      peakBytes = Math.max(peakBytes, process.memoryUsage().arrayBuffers);
    }
    process.stdout.write(String(peakBytes / 2 ** 20));`;
  // A background sweep or incremental marking would make the peak depend on the machine's load.
  const flags = ['--no-concurrent-array-buffer-sweeping', '--no-incremental-marking', '--input-type=module'];
  expect(Number(await run(process.execPath, [...flags, '--eval', script]))).toBeLessThan(PEAK_MIB_MAX);
});
