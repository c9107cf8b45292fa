// Downloads a Node binary from npm's node-linux-* packages.
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from '../interop/cache.ts';

const DOWNLOAD_MS = 300_000;

/** Returns the directory that holds `node`. */
export async function nodeDirectory(architecture: string, version: string): Promise<string> {
  const directory = join(cacheDirectory, `node-${architecture}-${version}`);
  await ensureCached(directory, async (workingDirectory) => {
    const options = { workingDirectory, timeoutMs: DOWNLOAD_MS };
    const tarball = await run('npm', ['pack', '--silent', `node-linux-${architecture}@${version}`], options);
    await run('tar', ['-xzf', `${tarball}`.trim(), '--strip-components=1', 'package/bin/node'], options);
    await run('rm', [`${tarball}`.trim()], options);
    return undefined;
  });
  return join(directory, 'bin');
}
