// Finds directories on mounts that do not respond.
import { spawn } from 'node:child_process';

export const MOUNT_TIMEOUT_MS = 5000;

export async function findUnresponsive(directories: readonly string[]): Promise<ReadonlySet<string>> {
  const results = await Promise.all(directories.map(isUnresponsive));
  return new Set(directories.filter((_, index) => results[index]));
}

/** Asks in a child process, because a call that hangs on a mount would keep this one from exiting. */
function isUnresponsive(directory: string): Promise<boolean> {
  // Both call statfs(2), which asks the server. An NFS client can answer stat(2) and readdir(3) from its cache.
  const [program, flag] = process.platform === 'linux' ? ['stat', '-f'] : ['df', '-P'];
  return new Promise((resolve) => {
    const child = spawn(program, [flag, '--', directory], { stdio: 'ignore' });
    const timer = setTimeout(() => {
      child.kill('SIGKILL');
      child.unref();
      resolve(true);
    }, MOUNT_TIMEOUT_MS);
    const onEnd = (): void => {
      clearTimeout(timer);
      resolve(false);
    };
    child.on('error', onEnd).on('exit', onEnd);
  });
}
