// Downloads and builds the clients and earlier releases ahead of the suites, which otherwise do so on first use.
import { missingPrograms } from './interop/programs.ts';
import { LAST_RELEASE, LEVEL_2_RELEASE, releasedProgram } from './release/released-program.ts';

await Promise.all([missingPrograms(), releasedProgram(LAST_RELEASE), releasedProgram(LEVEL_2_RELEASE)]);
