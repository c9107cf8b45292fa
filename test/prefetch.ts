// Downloads and builds the clients, MinIO, rclone and the last release ahead of the suites, which otherwise do so on first use.

import { installFromConda } from './cluster/harness/conda.ts';
import { installMinio } from './cluster/harness/minio.ts';
import { missingPrograms } from './interop/programs.ts';
import { LAST_RELEASE, releasedProgram } from './release/released-program.ts';

const results = await Promise.allSettled([
  missingPrograms(),
  installMinio(),
  releasedProgram(LAST_RELEASE),
  installFromConda('rclone'),
]);
for (const result of results)
  if (result.status === 'rejected') process.stderr.write(`Prefetching failed: ${result.reason}\n`);
