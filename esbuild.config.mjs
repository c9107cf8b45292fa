// Bundles the compiled command (dist/src/main.js) into dist/command/command.cjs, because loading hundreds of modules
// would dominate start-up time. src/launcher.cjs becomes main.cjs, which loads it.
// The library entry points (`polylog`, `polylog/aedes`) are not bundled.
// Also bundles each worker thread's entry file next to the command, and the dashboard into dist/dashboard/.
import fs from 'node:fs';
import path from 'node:path';
import { build, transform } from 'esbuild';

/** Loaded from node_modules: packages with native code, and large ones that few commands need. */
const EXTERNAL = [
  '@aws-sdk/credential-provider-node',
  '@bufbuild/protobuf',
  '@grpc/grpc-js',
  '@grpc/proto-loader',
  'csv-parse',
  'fast-xml-parser',
  'jsonc-parser',
  'lz4-napi',
  'msgpackr-extract',
  'snappy',
  'mqtt',
  'pg',
  'tar',
];

/** Keeps classic-level's binding.js external: it locates the native addon relative to its own path. */
const levelBinding = {
  name: 'level-binding',
  setup: ({ onResolve }) =>
    onResolve({ filter: /^\.\/binding$/ }, ({ importer }) =>
      importer.includes('classic-level') ? { path: 'classic-level/binding', external: true } : undefined,
    ),
};

/**
 * Gives each of the hub's modules a function scope, by rewriting it as CommonJS with destructured imports. Otherwise esbuild
 * hoists the declarations of a lazily loaded module and assigns them later, so V8 cannot treat a constant or class as
 * constant in optimized code. Destructuring is safe because there are no import cycles and no exported variables.
 */
const moduleScopes = {
  name: 'module-scopes',
  setup({ onResolve, onLoad }) {
    const compiled = path.join(import.meta.dirname, 'dist', path.sep);
    // Resolving a file here hides `"type": "module"`, under which esbuild would not accept CommonJS.
    onResolve({ filter: /^\..*\.js$/ }, ({ path: file, resolveDir }) => {
      const resolved = path.resolve(resolveDir, file);
      return resolved.startsWith(compiled) ? { path: resolved } : undefined;
    });
    onLoad({ filter: /\.js$/ }, async ({ path: file }) =>
      file.startsWith(compiled) ? { contents: await toCommonJs(file) } : undefined,
    );
  },
};

/** Imports of packages are left to esbuild, which drops their unused parts. */
async function toCommonJs(file) {
  const source = fs.readFileSync(file, 'utf8');
  if (/^export (let|var) /m.test(source))
    throw new Error(
      `${file} exports a variable, whose changes importers would miss. Export a function instead.`,
    );
  // This conversion moves all exports into one final clause.
  const { code } = await transform(withInlineMap(source, file), {
    sourcemap: 'inline',
    sourcesContent: false,
    format: 'esm',
    sourcefile: file,
    define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__filename' },
  });
  // These replacements keep every line number, so the source map stays valid.
  return code
    .replace(
      /^import (\{[^}]*\}) from ("\.[^"]*");$/gm,
      (_, names, from) => `const ${names.replaceAll(' as ', ': ')} = require(${from});`,
    )
    .replace(/^/, '"use strict";')
    .replace(
      /\nexport (\{[^}]*\});(?=\n\/\/# sourceMappingURL)/,
      (_, names) => `\nmodule.exports = ${names.replace(/(\S+) as ([^\s,]+)/g, '$2: $1')};`,
    );
}

/** `transform` reads no files, so it follows only a source map that is inline. */
function withInlineMap(source, file) {
  return source.replace(
    /^(\/\/# sourceMappingURL=).*/m,
    (_, prefix) => `${prefix}data:application/json;base64,${fs.readFileSync(`${file}.map`, 'base64')}`,
  );
}

/** Found in the source, because dist/ keeps the output of deleted files. See storage/base/start-worker.ts. */
const workers = ['src', 'protocols', 'storage'].flatMap((folder) =>
  fs
    .readdirSync(path.join(import.meta.dirname, folder), { recursive: true })
    .filter((file) => file.endsWith('.worker.ts'))
    .map((file) => path.join('dist', folder, file.replace(/ts$/, 'js'))),
);

const command = await build({
  absWorkingDir: import.meta.dirname,
  entryPoints: [{ in: 'dist/src/main.js', out: 'command' }, ...workers],
  outdir: 'dist/command',
  entryNames: '[name]',
  outExtension: { '.js': '.cjs' },
  write: false,
  bundle: true,
  platform: 'node',
  target: 'node26',
  format: 'cjs',
  external: EXTERNAL,
  plugins: [levelBinding, moduleScopes],
  logOverride: { 'commonjs-variable-in-esm': 'error' },
  // Turns import() of an external package into require(), which avoids starting the ES module loader.
  supported: { 'dynamic-import': false },
  sourcemap: true,
  sourcesContent: false,
  legalComments: 'none',
  // Identifiers are kept and lines are short, so that stack traces stay readable.
  minifyWhitespace: true,
  minifySyntax: true,
  lineLimit: 160,
  logLevel: 'warning',
});

const launcher = await build({
  absWorkingDir: import.meta.dirname,
  entryPoints: ['src/launcher.cjs'],
  outfile: 'dist/command/main.cjs',
  write: false,
  bundle: true,
  platform: 'node',
  external: ['./command.cjs'],
  logLevel: 'warning',
});

// One character above U+00FF makes V8 keep a whole script at two bytes per character. esbuild escapes them, except in
// regular expressions.
for (const { path: file, text } of command.outputFiles) {
  const [character] = /[\u0100-\u{10FFFF}]/u.exec(text) ?? [];
  if (character !== undefined)
    throw new Error(`${file} contains "${character}", which doubles its size in memory. Use a \\u escape.`);
}

/** The bundled browser libraries have licences that require their notices in every copy. */
const notices = ['preact', 'uplot', 'msgpackr', 'cborg', 'fflate', 'diff', 'jsonc-parser'].map((name) => {
  const directory = path.join(import.meta.dirname, 'node_modules', name);
  const [file] = fs.globSync('LICENSE*', { cwd: directory });
  const license = fs.readFileSync(path.join(directory, file), 'utf8');
  return `/*! ${name}\n${license}*/`;
});

const dashboard = await build({
  absWorkingDir: path.join(import.meta.dirname, 'src/dashboard'),
  entryPoints: [
    { in: 'main.tsx', out: 'app' },
    { in: 'styles/app.css', out: 'app' },
    'index.html',
    'icon.svg',
  ],
  outdir: '../../dist/dashboard',
  loader: { '.html': 'copy', '.svg': 'copy' },
  write: false,
  bundle: true,
  format: 'esm',
  target: ['chrome120', 'firefox120', 'safari17'],
  minify: true,
  footer: { js: notices.join('\n') },
  logLevel: 'warning',
});

// The dashboard's type check reads the hub's source, so it also accepts these. The browsers in `target` lack them.
for (const { path: file, text } of dashboard.outputFiles) {
  const [name] = /\bTemporal\.|\.(getOrInsert|withResolvers|toBase64|fromBase64)/.exec(text) ?? [];
  if (name !== undefined) throw new Error(`${file} uses "${name}", which a supported browser lacks.`);
}

for (const output of [...command.outputFiles, ...dashboard.outputFiles]) writeIfChanged(output, 0o644);
for (const output of launcher.outputFiles) writeIfChanged(output, 0o755);

function writeIfChanged({ path: file, contents }, mode) {
  if (fs.existsSync(file) && fs.readFileSync(file).equals(contents)) return;
  // Replaced atomically: another process may be starting the command.
  const temporary = `${file}.${process.pid}.new`;
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(temporary, contents, { mode });
  fs.renameSync(temporary, file);
}
