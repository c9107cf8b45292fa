// Serves the dashboard's bundle. The files contain no hub data, so they need no login, and are read on first use.
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { packageFile } from '../../package-files.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';

const FILES = [
  { url: '/', name: 'index.html', type: 'text/html' },
  { url: '/docs', name: 'index.html', type: 'text/html' },
  { url: '/assets/app.js', name: 'app.js', type: 'text/javascript' },
  { url: '/assets/app.css', name: 'app.css', type: 'text/css' },
  { url: '/assets/icon.svg', name: 'icon.svg', type: 'image/svg+xml' },
];

/** With Trusted Types required and no policy allowed, the browser refuses to parse any string as HTML or script. */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ');

interface Asset {
  readonly plain: Buffer;
  readonly gzipped: Buffer;
  readonly etag: string;
}

export function dashboardRoutes(server: HttpServer): void {
  for (const { url, name, type } of FILES) {
    let asset: Asset | undefined;
    server.get(url, { config: { role: 'anyone' } }, async ({ headers }, reply) => {
      asset ??= await loadAsset(name);
      reply.type(`${type}; charset=utf-8`).headers({
        'content-security-policy': CONTENT_SECURITY_POLICY,
        'referrer-policy': 'same-origin',
        'cache-control': 'no-cache',
        vary: 'accept-encoding',
        etag: asset.etag,
      });
      if (headers['if-none-match'] === asset.etag) return reply.code(304).send();
      const acceptsGzip = /\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))/.test(headers['accept-encoding'] ?? '');
      return acceptsGzip
        ? reply.header('content-encoding', 'gzip').send(asset.gzipped)
        : reply.send(asset.plain);
    });
  }
  server.get('/docs/', { config: { role: 'anyone' } }, (_request, reply) => reply.redirect('../docs'));
}

async function loadAsset(name: string): Promise<Asset> {
  const plain = await readFile(packageFile('dist', 'dashboard', name)).catch((cause: unknown) => {
    throw new AdminError('not_found', `dist/dashboard/${name} cannot be read`, {
      hint: 'run npm run build',
      cause,
    });
  });
  const etag = `W/"${createHash('sha256').update(plain).digest('base64url')}"`;
  return { plain, gzipped: await promisify(gzip)(plain), etag };
}
