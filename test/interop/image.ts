// Tests the Dockerfile without a container runtime. Executes each stage in a directory, then starts, health-checks and
// stops the result as a user who can write only to the volumes.
import { deepEqual, equal } from 'node:assert/strict';
import { chmodSync, cpSync, existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase } from './case.ts';

const repository = join(import.meta.dirname, '..', '..');
const STEP_MS = 300_000;
/** The UID and GID of `nobody`. */
const NOBODY = 65_534;
const ARBITRARY_UID = 54_321;
const LISTENERS = ['kafka-outside', 'kafka-inside', 'mqtt', 'mqtt-ws', 'admin', 'local'];

interface Stage {
  readonly name: string | undefined;
  /** The directory that represents `/`. */
  readonly root: string;
  workdir: string;
  readonly environment: Record<string, string>;
}

/** Parses the Dockerfile, joining continuation lines. */
function instructions(): [instruction: string, args: string][] {
  return readFileSync(join(repository, 'config/deploy/Dockerfile'), 'utf8')
    .replace(/\\\n\s*/g, '')
    .split('\n')
    .flatMap((line) => {
      const [, instruction, args] = /^([A-Z]+) (.*)$/.exec(line) ?? [];
      return instruction === undefined || args === undefined ? [] : [[instruction, args]];
    });
}

const isRoot = process.getuid?.() === 0;

/** If running as root, changes to group 0 and a UID that owns nothing in the image. */
function asNobody(argv: readonly string[]): readonly string[] {
  const ids = [`--reuid=${ARBITRARY_UID}`, '--regid=0', '--clear-groups'];
  return isRoot ? ['setpriv', ...ids, ...argv] : argv;
}

const image: InteropCase = {
  name: 'the Dockerfile builds a hub that requires a password over TLS, passes its health check and stops cleanly',
  needs: ['curl', 'tini'],
  timeoutMs: 2 * STEP_MS,
  async run() {
    const directory = temporaryDirectory();
    chmodSync(directory.path, 0o755);
    try {
      const built = await build(directory.path);
      await checkImage(built.root, built.lines);
    } finally {
      directory.remove();
    }
  },
};

async function build(directory: string): Promise<{ root: string; lines: [string, string][] }> {
  const stages: Stage[] = [];
  const lines = instructions();
  for (const [instruction, args] of lines) {
    const stage = stages.at(-1);
    if (instruction === 'FROM') stages.push(stageOf(directory, args, stages.length));
    else if (stage === undefined) throw new Error(`${instruction} before FROM`);
    else await execute(instruction, args, stage, stages);
  }
  return { root: stages.at(-1)!.root, lines };
}

function stageOf(directory: string, args: string, index: number): Stage {
  const [, base, name] = /^(\S+)(?: AS (\S+))?$/.exec(args) ?? [];
  equal(base, 'node:26-bookworm-slim');
  const root = join(directory, `stage-${index}`);
  // The base image provides this directory.
  mkdirSync(join(root, 'usr/local/bin'), { recursive: true });
  return { name, root, workdir: '/', environment: {} };
}

async function execute(instruction: string, args: string, stage: Stage, stages: Stage[]): Promise<void> {
  const inside = (path: string, root = stage.root): string =>
    isAbsolute(path) ? join(root, path) : join(root, stage.workdir, path);
  switch (instruction) {
    case 'WORKDIR':
      stage.workdir = args;
      mkdirSync(inside('.'), { recursive: true });
      return;
    case 'ENV': {
      const [, name = '', value = ''] = /^(\w+)=(.*)$/.exec(args) ?? [];
      stage.environment[name] = value;
      return;
    }
    case 'COPY': {
      const [, from, names = ''] = /^(?:--from=(\S+) )?(.*)$/.exec(args) ?? [];
      const sources = names.split(' ');
      const target = sources.pop() ?? '';
      const other = stages.find(({ name }) => name !== undefined && name === from);
      for (const source of sources) {
        const path = other === undefined ? join(repository, source) : join(other.root, source);
        const to = target.endsWith('/') ? join(inside(target), source.split('/').at(-1)!) : inside(target);
        cpSync(path, to, { recursive: true, verbatimSymlinks: true });
      }
      return;
    }
    case 'RUN': {
      // The machine's own packages stand in for those of the image.
      if (args.startsWith('apt-get ')) return;
      const owner = isRoot ? `${NOBODY}` : `${process.getuid?.()}`;
      const group = isRoot ? '0' : `${process.getgid?.()}`;
      const command = args
        .replace('-o node -g 0', `-o ${owner} -g ${group}`)
        .replace(/(?<=\s)\/(?=(?:etc|opt|usr|var)\/)/g, `${stage.root}/`);
      await run('/bin/sh', ['-c', command], {
        workingDirectory: inside('.'),
        environment: stage.environment,
        timeoutMs: STEP_MS,
      });
      return;
    }
    default:
  }
}

/** Runs the image's ENTRYPOINT, CMD and HEALTHCHECK. */
async function checkImage(root: string, lines: [string, string][]): Promise<void> {
  const argumentsOf = (instruction: string): string =>
    lines.find(([name]) => name === instruction)?.[1] ?? '';
  const entry = JSON.parse(argumentsOf('ENTRYPOINT')) as string[];
  const command = JSON.parse(argumentsOf('CMD')) as string[];
  const health = JSON.parse(/CMD (\[.*\])$/.exec(argumentsOf('HEALTHCHECK'))?.[1] ?? '[]') as string[];
  const volume = join(root, argumentsOf('VOLUME'));
  const secrets = join(root, 'etc/polylog-secrets');
  const passwordFile = join(secrets, 'admin.password');
  const environment: Record<string, string> = {
    POLYLOG_CONFIG: join(root, /POLYLOG_CONFIG=(\S+)/.exec(lines.join('\n'))![1]!),
    POLYLOG_SECRETS: secrets,
    POLYLOG__USER__ADMIN__PASSWORD_FILE: passwordFile,
    PATH: `${join(root, 'usr/local/bin')}:${process.env['PATH']}`,
    POLYLOG__SERVER__DATA_DIR: volume,
  };
  for (const name of LISTENERS) {
    const port = await freePort();
    environment[`POLYLOG__LISTENER__${name}__BIND`] = `127.0.0.1:${port}`;
    if (name === 'local') environment['POLYLOG_ADMIN'] = `http://127.0.0.1:${port}`;
  }
  const [init = '', ...initArguments] = asNobody([
    ...entry,
    'init',
    '--secure',
    '--host',
    'polylog',
    secrets,
  ]);
  await run(init, initArguments, { environment });
  const [program = '', ...argv] = asNobody([...entry, ...command]);
  const hub = new Child(program, argv, { environment, workingDirectory: join(root, 'opt/polylog') });
  try {
    await hub.waitFor(/"event":"ready"/);
    const [check = '', ...checkArguments] = asNobody(health);
    equal((await run(check, checkArguments, { environment })).toString(), 'live\n');
    const url = `https://${environment['POLYLOG__LISTENER__admin__BIND']}/api/v1/topics`;
    const curl = ['-s', '-o', '/dev/null', '-w', '%{http_code}', '--cacert', join(secrets, 'ca.pem'), url];
    equal(`${await run('curl', curl)}`, '401');
    equal(
      `${await run('curl', [...curl, '-u', `admin:${readFileSync(passwordFile, 'utf8').trim()}`])}`,
      '200',
    );
    if (isRoot) equal(statSync(join(volume, 'node.json')).uid, ARBITRARY_UID);
    hub.kill(argumentsOf('STOPSIGNAL') as NodeJS.Signals);
    equal((await hub.finished).code, 0);
    const shipped = [
      'dist',
      'node_modules',
      'config',
      'package.json',
      'README.md',
      'LICENSE',
      'CHANGELOG.md',
      'protocols/LIMITS.md',
      'src/features/LIMITS.md',
    ];
    deepEqual(
      shipped.filter((file) => !existsSync(join(root, 'opt/polylog', file))),
      [],
    );
  } finally {
    hub.kill('SIGKILL');
    await hub.finished;
  }
}

export const imageCases: readonly InteropCase[] = [image];
