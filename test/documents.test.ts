// Checks links, anchors and file names in Markdown. test/src/cli/documents.slow.test.ts runs the documented commands.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path/posix';
import { describe, expect, it } from 'vitest';
import { MANUAL_PAGES } from './docs/pages.ts';

const files = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard'], {
  encoding: 'utf8',
})
  .split('\n')
  .filter((file) => existsSync(file));
const pages = files.filter((file) => file.endsWith('.md'));
const packaged = (JSON.parse(readFileSync('package.json', 'utf8')) as { files: string[] }).files;

const isShipped = (file: string): boolean =>
  [file, `/${file}`, file.split('/')[0]!].some((entry) => packaged.includes(entry));
const readProse = (page: string): string => readFileSync(page, 'utf8').replace(/^ *```[\s\S]*?^ *```/gm, '');

/** Returns the page's relative links, with targets resolved from the repository root. */
function linksOf(page: string): { target: string; anchor: string | undefined }[] {
  return [...readProse(page).matchAll(/\]\((?![a-z]+:)([^)\s#]*)(?:#([^)]+))?\)/g)].map(
    ([, path, anchor]) => ({
      target: path ? join(dirname(page), path) : page,
      anchor,
    }),
  );
}

/** Derives the anchor of a heading as GitHub does. */
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-');

function anchorsOf(page: string): string[] {
  return [...readProse(page).matchAll(/^#+ (.*)$/gm)].map(([, heading]) => anchorOf(heading!));
}

const resolves = (target: string, anchor: string | undefined): boolean =>
  existsSync(target) && (anchor === undefined || anchorsOf(target).includes(anchor));

describe.each(pages)('%s', (page) => {
  it('links to existing files and headings', () => {
    const broken = linksOf(page).filter(({ target, anchor }) => !resolves(target, anchor));
    expect(broken).toEqual([]);
  });

  it('mentions only existing files', () => {
    // Absolute paths are on the reader's machine.
    const names = [...readProse(page).matchAll(/`(?!\/)([\w./-]+\.(?:ts|mjs|md|toml|py))`/g)].map(
      ([, name]) => name!,
    );
    const exists = (name: string) =>
      existsSync(join(dirname(page), name)) || files.some((file) => `/${file}`.endsWith(`/${name}`));
    expect(names.filter((name) => !exists(name))).toEqual([]);
  });
});

it.each(pages.filter(isShipped))('%s links only to files in the package', (page) => {
  expect(linksOf(page).filter(({ target }) => !isShipped(target))).toEqual([]);
});

it("README.md, the table of contents or the contributors' guide links to every page", () => {
  const linked = ['README.md', 'docs/README.md', 'docs/internals/CONTRIBUTING.md']
    .flatMap(linksOf)
    .map(({ target }) => target);
  expect(pages.filter((page) => page.startsWith('docs/') && !linked.includes(page))).toEqual([]);
});

it('the example runners see every page of the manual, each under its own name', () => {
  expect(MANUAL_PAGES).toEqual(pages.filter((page) => page.startsWith('docs/')).sort());
  expect(new Set(MANUAL_PAGES.map((page) => basename(page))).size).toBe(MANUAL_PAGES.length);
});

it('messages, comments and configuration files name only existing pages and headings', () => {
  // Fixtures hold the files of earlier releases.
  const sources = files.filter((file) => !/^test\/(?:fixtures\/.*\/|golden\/)|\.png$/.test(file));
  const mentions = sources.flatMap((file) => {
    const text = readFileSync(file, 'utf8');
    if (!text.includes('docs/')) return [];
    return [...text.matchAll(/(?:"([^"\n]+)" in )?\b(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)].map(
      ([, heading, target, anchor]) => ({
        file,
        target: target!,
        anchor: heading ? anchorOf(heading) : anchor,
      }),
    );
  });
  expect(mentions.length).toBeGreaterThan(50);
  expect(mentions.filter(({ target, anchor }) => !resolves(target, anchor))).toEqual([]);
});

it('src/README.md names only existing source paths', () => {
  // A file name without a folder is in the folder of the path before it.
  const names = readProse('src/README.md').matchAll(/`((?:src|protocols|storage|test)\/[^`]*|[^`]+\.ts)`/g);
  let folder = '';
  const paths = [...names].map(([, name]) => {
    const path = name!.includes('/') ? name! : `${folder}${name}`;
    folder = path.slice(0, path.lastIndexOf('/') + 1);
    return path;
  });
  expect(paths.length).toBeGreaterThan(50);
  expect(paths.filter((path) => !files.some((file) => file.startsWith(path)))).toEqual([]);
});
