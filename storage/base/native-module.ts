// Explains a native module that cannot be loaded. The modules' own errors blame npm or advise deleting the lockfile.
import { createRequire } from 'node:module';

export class NativeModuleError extends Error {
  override readonly name = 'NativeModuleError';
  readonly code = 'unsupported-platform';

  constructor(module: string, cause: unknown) {
    super(
      `Cannot load the native module ${module} on ${describePlatform()}. ` +
        'Check that this platform is listed under "Platforms" in docs/operations/deployment.md; on Alpine for ARM, use a Debian image instead. ' +
        'If it is listed, install Polylog on this machine, with optional dependencies, instead of copying node_modules from another.',
      { cause },
    );
  }
}

/** @throws NativeModuleError */
export function requireNative<Exports>(module: string): Exports {
  try {
    return createRequire(import.meta.url)(module);
  } catch (cause) {
    throw new NativeModuleError(module, cause);
  }
}

function describePlatform(): string {
  const platform = `${process.platform} ${process.arch}`;
  if (process.platform !== 'linux') return platform;
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
  const glibc = header.glibcVersionRuntime;
  return `${platform} with ${glibc === undefined ? 'musl' : `glibc ${glibc}`}`;
}
