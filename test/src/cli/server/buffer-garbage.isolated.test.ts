import { pathToFileURL } from 'node:url';
import { expect, it } from 'vitest';
import { run } from '../../../helpers/child.ts';

const hasFixedThreshold = Number.parseInt(process.versions.v8, 10) >= 14;

it.skipIf(hasFixedThreshold)(
  'frees dead buffers before they take 48 MiB (V8 14 has no flag for it)',
  async () => {
    const script = `
    import { limitBufferGarbage } from '${pathToFileURL('dist/src/cli/server/buffer-garbage.js')}';
    limitBufferGarbage(Infinity);
    let peakBytes = 0;
    for (let count = 0; count < 500; count++) {
      Buffer.allocUnsafeSlow(2 ** 20);
      peakBytes = Math.max(peakBytes, process.memoryUsage().arrayBuffers);
    }
    process.stdout.write(String(peakBytes / 2 ** 20));`;
    // A background sweep would make the peak depend on the machine's load.
    const flags = ['--no-concurrent-array-buffer-sweeping', '--input-type=module'];
    expect(Number(await run(process.execPath, [...flags, '--eval', script]))).toBeLessThan(48);
  },
);
