// Tests franz-go, sarama and kafka-go. The programs in clients/go are built into node_modules/.cache.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, isInstalled, run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from './cache.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { COMMON_STEPS, checkClientProgram } from './client-program.ts';

const sources = join(import.meta.dirname, 'clients', 'go');

const CONFIG_STEPS = ['described configs', 'altered configs'] as const;

const programs: readonly { client: string; extraSteps: readonly string[] }[] = [
  {
    client: 'franz-go',
    extraSteps: [...CONFIG_STEPS, 'produced idempotently', 'produced without idempotence'],
  },
  { client: 'sarama', extraSteps: [...CONFIG_STEPS, 'produced idempotently'] },
  // kafka-go has no idempotent producer.
  { client: 'kafka-go', extraSteps: CONFIG_STEPS },
];

/** Builds the programs. Returns the reason if that is not possible. */
export async function prepareGo(): Promise<string | undefined> {
  if (!(await isInstalled('go'))) return 'go is not installed';
  return ensureCached(builtDirectory(), async (partial) => {
    const build = ['build', '-o', partial, './...'];
    const built = new Child('go', build, { workingDirectory: sources, timeoutMs: 600_000 });
    const { code, stdout, stderr } = await built.finished;
    if (code === 0) return undefined;
    return `go build failed: ${`${stdout}${stderr}`.trim().split('\n').at(-1) ?? ''}`;
  });
}

/** Path of a built program. */
export const goProgram = (name: string): string => join(builtDirectory(), name);

/** The build directory, keyed by a hash of the sources. */
function builtDirectory(): string {
  const hash = createHash('sha256');
  for (const name of readdirSync(sources, { recursive: true, encoding: 'utf8' }).sort()) {
    if (/\.(go|mod|sum)$/.test(name)) hash.update(name).update(readFileSync(join(sources, name)));
  }
  return join(cacheDirectory, `go-${hash.digest('hex').slice(0, 16)}`);
}

export const goClients: readonly InteropCase[] = programs.map(({ client, extraSteps }) => ({
  name: `${client}: topics, configs, compression, group rebalance, offsets by time`,
  needs: ['go'],
  async run({ kafkaPort }) {
    const topic = freshTopic(client);
    const output = (await run(goProgram(client), [`${kafkaPort}`, topic])).toString();
    await checkClientProgram(kafkaPort, topic, output, [...COMMON_STEPS, ...extraSteps]);
  },
}));
