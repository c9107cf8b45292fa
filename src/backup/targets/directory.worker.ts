// The process that accesses a directory target. See directory.ts.
import { type DirectorySettings, directoryFiles, toTargetError } from './directory-files.ts';
import type { TargetError } from './target.ts';

export interface FileRequest {
  readonly id: number;
  readonly method: keyof typeof directoryFiles;
  readonly settings: DirectorySettings;
  readonly parameters: unknown[];
}

export interface FileReply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: Pick<TargetError, 'code' | 'message'>;
}

// Every mode is explicit. A later chmod would clear a folder's setgid bit, which systemd may forbid to set again.
process.umask(0);
process.on('message', async ({ id, method, settings, parameters }: FileRequest) => {
  let reply: FileReply;
  try {
    reply = { id, result: await Reflect.apply(directoryFiles[method], undefined, [settings, ...parameters]) };
  } catch (cause) {
    const { code, message } = toTargetError(cause, settings);
    reply = { id, error: { code, message } };
  }
  process.send?.(reply, () => {});
});
// A normal exit would wait for blocked file operations.
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
// These are sent to the hub's whole process group, and the hub decides when its uploads end.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {});
