// The `[backup]` section: its schema, cross-field rules, resolved form and files.
import { readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import * as z from 'zod';
import { pemFile } from './client-tls.ts';
import { expandHome } from './data-directory.ts';
import type { RuleViolation } from './rule-violation.ts';
import { decodeText } from './text-files.ts';
import { DAY_MS, duration, NO_JIT, size } from './value-kinds.ts';

const KEY_FILE_BYTES_MAX = 4096;

const secret = (description: string) => z.string().min(1).optional().meta({ secret: true, description });

/** Shared with `[[sink]]`. */
export const s3Keys = {
  endpoint: z
    .string()
    .refine(
      (text) => isPlainUrl(text, /^https?:\/\/[^/]/i),
      'must be an http or https URL without credentials',
    )
    .optional()
    .meta({ secret: true, description: 'S3: the URL of a server other than AWS.' }),
  addressing: z.enum(['path', 'virtual-host']).optional().meta({
    description:
      "S3: whether the bucket's name goes into the path or the host name of `endpoint`. Unset: the path.",
  }),
  old_versions: z.enum(['keep', 'delete']).optional().meta({
    description:
      'S3: whether deleted objects stay in a versioned bucket. Unset: a backup keeps them and warns, and a sink deletes them.',
  }),
  region: z.string().min(1).optional().meta({ description: "S3: the bucket's region." }),
  credentials: z.enum(['keys', 'aws']).optional().meta({
    description: 'S3: `"aws"` uses an [AWS role](../operations/backup.md#aws-roles). Unset: the keys below.',
  }),
  access_key_id: secret('S3: the ID of the access key.'),
  secret_access_key: secret('S3: the secret of the access key.'),
  session_token: secret('S3: the token of temporary credentials.'),
};

type S3Settings = z.output<z.ZodObject<typeof s3Keys>>;

export const backupSchema = z
  .strictObject({
    url: z
      .string()
      .refine(isTargetUrl, 'must be file:///DIRECTORY or s3://BUCKET/PREFIX, without credentials')
      .optional()
      .meta({
        secret: true,
        description:
          'Where restore points go: `file:///DIRECTORY`, which must exist, or `s3://BUCKET/PREFIX`.',
      }),
    interval: duration(10, DAY_MS).prefault('1m').meta({ description: 'Time between restore points.' }),
    keep: duration(1000, 3650 * DAY_MS)
      .prefault('7d')
      .meta({
        description:
          'How far back a restore can go. Older points are [thinned out](../operations/backup.md#old-points).',
      }),
    check_per_day: size(0, Number.MAX_SAFE_INTEGER).optional().meta({
      description:
        'Daily download with which the hub [checks its target](../operations/backup.md#damage-in-the-target); `"0B"` disables that. Unset: 1 GiB, and from S3 at most 256 KiB plus a quarter of the uploads.',
    }),
    key_file: z.string().min(1).optional().meta({
      form: 'path',
      description:
        'File with a 256-bit key in hex or Base64, which [encrypts](../operations/backup.md#encryption) every object.',
    }),
    ...s3Keys,
    ca: pemFile(
      "S3: PEM file with the authorities that sign the server's certificate. Unset: the public authorities.",
    ),
  })
  .prefault({});

/** The location of restore points, with absolute paths. */
export interface BackupLocation {
  readonly url: string;
  readonly keyFile?: string | undefined;
  readonly caFile?: string | undefined;
  readonly endpoint?: string | undefined;
  readonly addressing?: string | undefined;
  readonly oldVersions?: 'keep' | 'delete' | undefined;
  readonly region?: string | undefined;
  readonly credentials?: 'keys' | 'aws' | undefined;
  readonly accessKeyId?: string | undefined;
  readonly secretAccessKey?: string | undefined;
  readonly sessionToken?: string | undefined;
}

export interface BackupConfig extends BackupLocation {
  readonly intervalMs: number;
  readonly keepMs: number;
  readonly checkBytesPerDay?: number | undefined;
}

function isPlainUrl(text: string, start: RegExp): boolean {
  if (!start.test(text) || !URL.canParse(text)) return false;
  const { username, password, search, hash } = new URL(text);
  return username + password + search + hash === '';
}

export function isTargetUrl(text: string): boolean {
  return isPlainUrl(text, /^(?:file:\/\/\/|s3:\/\/[^/:]+(?:\/|$))/i);
}

export function* backupRules(values: unknown): Generator<RuleViolation> {
  const section = backupSchema.safeParse(values, NO_JIT).data;
  if (section?.url === undefined) return;
  if (section.keep < section.interval)
    yield { path: ['backup', 'keep'], message: 'is shorter than backup.interval', hint: 'raise it' };
  for (const found of s3Rules(section.url, section, 'backup.endpoint'))
    yield { ...found, path: ['backup', ...found.path] };
}

/** The violations' paths are relative to the table. */
export function* s3Rules(
  url: string,
  section: S3Settings & { ca?: unknown },
  endpointKey: string,
): Generator<RuleViolation> {
  const violation = (key: string, message: string, hint: string) => ({ path: [key], message, hint });
  if (!/^s3:/i.test(url)) {
    for (const key of [...Object.keys(s3Keys), 'ca'] as (keyof typeof section)[])
      if (section[key] !== undefined) yield violation(key, 'applies only to an s3:// URL', 'remove it');
    return;
  }
  if (section.region === undefined && section.endpoint === undefined)
    yield violation('region', 'is missing', `set it for AWS, or ${endpointKey} for another server`);
  if (section.addressing !== undefined && section.endpoint === undefined)
    yield violation('addressing', `applies only to ${endpointKey}`, 'remove it');
  for (const key of ['access_key_id', 'secret_access_key', 'session_token'] as const) {
    if (section.credentials === 'aws') {
      if (section[key] !== undefined)
        yield violation(key, 'cannot be used with credentials = "aws"', 'remove one');
    } else if (section[key] === undefined && key !== 'session_token')
      yield violation(
        key,
        'is missing',
        'an s3:// URL needs explicit keys, or credentials = "aws" for a role',
      );
  }
}

export function resolveS3(section: S3Settings) {
  return {
    endpoint: section.endpoint,
    addressing: section.addressing,
    oldVersions: section.old_versions,
    region: section.region,
    credentials: section.credentials,
    accessKeyId: section.access_key_id,
    secretAccessKey: section.secret_access_key,
    sessionToken: section.session_token,
  };
}

export function resolveBackup(
  section: z.output<typeof backupSchema>,
  workingDirectory: string,
): BackupConfig | undefined {
  if (section.url === undefined) return undefined;
  const absolute = (file: string | undefined) => file && path.resolve(workingDirectory, expandHome(file));
  return {
    url: section.url,
    intervalMs: section.interval,
    keepMs: section.keep,
    keyFile: absolute(section.key_file),
    caFile: absolute(section.ca),
    checkBytesPerDay: section.check_per_day,
    ...resolveS3(section),
  };
}

/** @throws an error with a `code`, which never quotes the content */
export function readBackupKey(file: string): Buffer {
  const text = statSync(file).size > KEY_FILE_BYTES_MAX ? undefined : decodeText(readFileSync(file));
  const value = typeof text === 'string' ? text.replace(/\s/g, '') : '';
  if (/^[0-9a-f]{64}$/i.test(value)) return Buffer.from(value, 'hex');
  // Hex digits alone are a truncated key, and spaces a passphrase.
  if (/^(?![0-9a-f]+$)[\w+/-]{43}=?$/i.test(value) && !/\S\s+\S/.test(`${text}`))
    return Buffer.from(value, 'base64');
  const saveHint = typeof text === 'object' ? `${text.hint}, or ` : '';
  const message = `${file} must hold a 256-bit key in hex or Base64; ${saveHint}create one with "openssl rand -hex 32"`;
  throw Object.assign(new Error(message), { code: 'invalid-key' });
}
