import { readFileSync } from 'node:fs';
import { normalizePem } from '../../protocols/net/pem.ts';
import { type BackupLocation, readBackupKey } from '../config/backup.ts';
import { Repository } from './points/repository.ts';
import { openTarget, type TargetOptions } from './targets/index.ts';

/** Reads the key and certificate files, but does not contact the target. Close the result's `target` after use. */
export function openRepository(
  { url, keyFile, caFile, ...settings }: BackupLocation,
  signal?: AbortSignal,
  options: TargetOptions = {},
): Repository {
  const key = keyFile === undefined ? undefined : readBackupKey(keyFile);
  const ca = caFile === undefined ? undefined : normalizePem(readFileSync(caFile));
  return new Repository(openTarget(url, { ...settings, ca, ...options }), key, signal);
}
