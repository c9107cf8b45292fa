// Checks the options with which the shared volume is mounted.
import path from 'node:path';

const STALE_READS = 'lets a node read outdated files, so a replaced leader would not notice its fence';
const SOFT_ERRORS = 'lets a write that was reported as failed take effect later';
const NO_FLUSH = 'makes fsync return before the data is durable';

const UNSAFE_OPTIONS = new Map([
  ['nocto', STALE_READS],
  ['softreval', STALE_READS],
  ['cache=loose', STALE_READS],
  ['cache=singleclient', STALE_READS],
  ['soft', SOFT_ERRORS],
  ['softerr', SOFT_ERRORS],
  ['nostrictsync', NO_FLUSH],
]);

/**
 * @param directory an absolute path without symbolic links
 * @param mountTable the content of /proc/self/mounts
 */
export function mountProblems(directory: string, mountTable: string): string[] {
  let mount = { point: '', options: '' };
  for (const line of mountTable.split('\n')) {
    const [, escaped = '', , options = ''] = line.split(' ');
    const point = escaped.replace(/\\([0-7]{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
    const contains = path.posix.join(directory, '/').startsWith(path.posix.join(point, '/'));
    // A later mount on the same point hides the earlier one.
    if (contains && point.length >= mount.point.length) mount = { point, options };
  }
  return mount.options.split(',').flatMap((option) => {
    const effect = UNSAFE_OPTIONS.get(option);
    return effect === undefined
      ? []
      : `is mounted with "${option}", which ${effect}; mount ${mount.point} without it`;
  });
}
