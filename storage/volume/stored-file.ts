// A file on the shared volume. Bytes beyond its valid length are torn writes, or late writes of a former leader.
import type { FileStatus, OpenFile } from '../files/file-system.ts';

export interface StoredFile {
  readonly file: string;
  /** The valid length. If absent, the file was created in the manifest's epoch and may still grow. */
  bytes?: number;
}

export function validStatus(status: FileStatus, { bytes = status.size }: StoredFile): FileStatus {
  return { ...status, size: Math.min(status.size, bytes) };
}

export function validReader(file: OpenFile, stored: StoredFile): OpenFile['read'] {
  return async (into, at, length, position) => {
    const validLength = stored.bytes === undefined ? length : Math.min(length, stored.bytes - position);
    return validLength > 0 ? file.read(into, at, validLength, position) : 0;
  };
}

export function notListed(path: string): Error {
  return Object.assign(new Error(`ENOENT: ${path} is not in the manifest`), { code: 'ENOENT' });
}

export function alreadyListed(path: string): Error {
  return Object.assign(new Error(`EEXIST: ${path} is in the manifest`), { code: 'EEXIST' });
}
