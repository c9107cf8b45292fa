// Gives Parquet sinks the object stores of the backup, which is in a higher layer than they are.
import { readClientTlsFiles } from '../../protocols/net/tls-files.ts';
import type { ParquetTarget } from '../../protocols/port/index.ts';
import { type BrokerConfig, localDirectoriesOf } from '../config/broker-config.ts';
import { type BackupTarget, openTarget } from './targets/index.ts';

export function openSinkStore(config: BrokerConfig, target: ParquetTarget, timeoutMs: number): BackupTarget {
  const { ca } = target.tls === undefined ? {} : readClientTlsFiles(target.tls);
  return openTarget(target.url, {
    ...target,
    isArchive: true,
    // A sink deletes only its own state, whose old versions would be hidden copies of its files.
    oldVersions: target.oldVersions ?? 'delete',
    timeoutMs,
    ca: ca && [ca].flat().join('\n'),
    localDirectories: localDirectoriesOf(config),
  });
}
