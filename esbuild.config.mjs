// Bundles the compiled command (dist/src/main.js) into dist/command/main.cjs, because loading hundreds of modules
// would dominate start-up time. The library entry points (`polylog`, `polylog/aedes`) are not bundled.
import fs from 'node:fs';
import path from 'node:path';
import { build } from 'esbuild';

/** Loaded from node_modules: packages with native code, and `mqtt`, which few commands need. */
const EXTERNAL = [
  '@node-rs/crc32',
  '@toondepauw/node-zstd',
  'lz4-napi',
  'msgpackr-extract',
  'snappy',
  'mqtt',
];

/** Keeps classic-level's binding.js external: it locates the native addon relative to its own path. */
const levelBinding = {
  name: 'level-binding',
  setup: ({ onResolve }) =>
    onResolve({ filter: /^\.\/binding$/ }, ({ importer }) =>
      importer.includes('classic-level') ? { path: 'classic-level/binding', external: true } : undefined,
    ),
};

const { outputFiles } = await build({
  absWorkingDir: import.meta.dirname,
  entryPoints: ['dist/src/main.js'],
  outfile: 'dist/command/main.cjs',
  write: false,
  bundle: true,
  platform: 'node',
  target: 'node20',
  format: 'cjs',
  external: EXTERNAL,
  plugins: [levelBinding],
  define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__filename' },
  // Turns import() of an external package into require(), which avoids starting the ES module loader.
  supported: { 'dynamic-import': false },
  legalComments: 'none',
  // Identifiers are kept and lines are short, so that stack traces stay readable.
  minifyWhitespace: true,
  minifySyntax: true,
  lineLimit: 160,
  logLevel: 'warning',
});

const [{ path: file, contents }] = outputFiles;
if (!fs.existsSync(file) || !fs.readFileSync(file).equals(contents)) {
  // Replaced atomically: another process may be starting the command.
  const temporary = `${file}.${process.pid}.new`;
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(temporary, contents, { mode: 0o755 });
  fs.renameSync(temporary, file);
}
