// Locates files in the package. Searches upwards, because this module runs from both src/ and dist/.
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

export function packageFile(...segments: string[]): string {
  return path.join(packageRoot(), ...segments);
}

export function packageVersion(): string {
  const manifest: unknown = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));
  const isManifest = typeof manifest === 'object' && manifest !== null && 'version' in manifest;
  return isManifest ? String(manifest.version) : 'unknown';
}

function packageRoot(): string {
  // Jest 29 does not set `import.meta.dirname`.
  const start = import.meta.dirname ?? path.dirname(fileURLToPath(import.meta.url));
  let directory = start;
  while (!existsSync(path.join(directory, 'package.json'))) {
    const parent = path.dirname(directory);
    if (parent === directory) throw new Error(`no package.json above ${start}`);
    directory = parent;
  }
  return directory;
}
