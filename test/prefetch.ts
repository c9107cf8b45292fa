// Downloads and builds the clients, MinIO, rclone and earlier releases ahead of the suites, which otherwise do so on first use.

import { installFromConda } from './cluster/harness/conda.ts';
import { installMinio } from './cluster/harness/minio.ts';
import { missingPrograms } from './interop/programs.ts';
import {
  LAST_RELEASE,
  LEVEL_2_RELEASE,
  LEVEL_3_RELEASE,
  LEVEL_4_RELEASE,
  LEVEL_5_RELEASE,
  LEVEL_6_RELEASE,
  LEVEL_7_RELEASE,
  LEVEL_8_RELEASE,
  releasedProgram,
} from './release/released-program.ts';

const results = await Promise.allSettled([
  missingPrograms(),
  installMinio(),
  releasedProgram(LAST_RELEASE)
    .then(() => releasedProgram(LEVEL_6_RELEASE))
    .then(() => releasedProgram(LEVEL_7_RELEASE))
    .then(() => releasedProgram(LEVEL_8_RELEASE))
    .then(() => releasedProgram(LEVEL_4_RELEASE))
    .then(() => releasedProgram(LEVEL_5_RELEASE))
    .then(() => releasedProgram(LEVEL_3_RELEASE))
    .then(() => releasedProgram(LEVEL_2_RELEASE)),
  installFromConda('rclone'),
]);
for (const result of results)
  if (result.status === 'rejected') process.stderr.write(`Prefetching failed: ${result.reason}\n`);
