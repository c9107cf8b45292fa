// Tests the volume pool with Kafka's admin client.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import type { InteropCase } from './case.ts';
import { checkSteps } from './client-program.ts';
import { runJava } from './java.ts';

const STEPS = ['described volumes', 'refused moves', 'moved a partition under load', 'all'] as const;

export const logDirs: InteropCase = {
  name: 'Java admin client: describes the volume pool and moves a partition between log directories',
  needs: ['java-clients'],
  async run() {
    const directory = temporaryDirectory();
    const volume = (name: string, extra = '') =>
      `[[volume]]\nname = "${name}"\npath = ${JSON.stringify(join(directory.path, name))}\n${extra}\n`;
    for (const name of ['cold', 'closed']) mkdirSync(join(directory.path, name));
    const pool = volume('cold') + volume('closed', 'cordoned = true') + volume('absent');
    const hub = await startHubProcess(directory.path, `${pool}[storage]\nmove_rate_max = "4MiB"\n`);
    try {
      checkSteps(`${await runJava('LogDirsProgram', [`${hub.kafkaPort}`, 'moved', directory.path])}`, STEPS);
      return STEPS.slice(0, -1).join('; ');
    } finally {
      await hub.kill();
      directory.remove();
    }
  },
};
