// Opens the target that a backup URL names.
import { fileURLToPath } from 'node:url';
import { DirectoryTarget } from './directory.ts';
import { S3Target } from './s3.ts';
import { type BackupTarget, TargetError, type TargetOptions } from './target.ts';

export {
  type BackupTarget,
  type ByteRange,
  OBJECT_BYTES_MAX,
  type StoredObject,
  TargetError,
  type TargetOptions,
} from './target.ts';

/**
 * Checks the URL and options, without any I/O. Errors do not repeat the URL, which may contain keys by mistake.
 * @throws TargetError invalid
 */
export function openTarget(url: string, options: TargetOptions = {}): BackupTarget {
  const parsed = /^(file|s3):\/\//i.test(url) && URL.canParse(url) ? new URL(url) : undefined;
  if (parsed === undefined)
    throw new TargetError('invalid', 'the backup URL must be file:///DIRECTORY or s3://BUCKET/PREFIX');
  if (parsed.username + parsed.password + parsed.port + parsed.search + parsed.hash !== '')
    throw new TargetError(
      'invalid',
      'the backup URL must not contain credentials, a port, "?" or "#"; the S3 endpoint and keys are separate settings',
    );
  return parsed.protocol === 's3:'
    ? new S3Target(parsed, options)
    : new DirectoryTarget(directoryOf(parsed), options);
}

function directoryOf(url: URL): string {
  try {
    return fileURLToPath(url);
  } catch {
    throw new TargetError(
      'invalid',
      'a file URL needs three slashes and an absolute path, as in file:///mnt/nas/hub; write "%" as %25',
    );
  }
}
