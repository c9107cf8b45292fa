import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../../../helpers/hub-process.ts';

it('tells V8 at the start that buffers get detached, so that freeing one later discards no optimized code', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const config = join(path, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(path, 'data')));
  const hub = await startConfiguredHub(path, config, ['--trace-protector-invalidation']);
  onTestFinished(hub.kill);

  expect(hub.log()).toContain('Invalidating protector cell ArrayBufferDetaching');
}, 60_000);
