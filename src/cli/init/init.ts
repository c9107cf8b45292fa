// `polylog init`: writes a new configuration, either completely or not at all.
import { existsSync } from 'node:fs';
import { mkdir, open, rm } from 'node:fs/promises';
import path from 'node:path';
import { expandHome } from '../../config/data-directory.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { type LifetimeOptions, lifetimeNotice } from './command-lifetime.ts';
import { edgeSizer } from './edge-size.ts';
import { EDGE_NOTICE, EDGE_OFFER, edgeSections, packagedConfig } from './profiles.ts';
import { type NewFile, type Setup, secureSetup } from './secure-setup.ts';
import { chooseTemplates } from './topic-layouts.ts';
import type { TopicOptions } from './topic-options.ts';

export interface InitOptions extends TopicOptions, Pick<LifetimeOptions, 'commandLifetime'> {
  readonly edge?: boolean;
  readonly secure?: boolean;
  readonly fleet?: boolean;
  readonly rsa?: boolean;
  readonly host?: readonly string[];
}

const KEEP_CA =
  'keep ca.pem, which clients trust. To renew the certificate or add a name, run polylog init --renew [--host NAME]. For a new hub, name another directory';

export async function init(
  target: string,
  options: InitOptions,
  io: CliIo,
  { showsNextSteps = true } = {},
): Promise<number> {
  const fleetTopics = options.fleet ? chooseTemplates(options) : undefined;
  if (typeof fleetTopics === 'string') {
    io.err(`${fleetTopics}\n`);
    return EXIT.usage;
  }
  const directory = path.resolve(io.workingDirectory, expandHome(target));
  const dataDirectory = (!options.secure && io.environment['POLYLOG_DATA']) || 'data';
  const resize = options.edge
    ? await edgeSizer(path.resolve(directory, expandHome(dataDirectory)))
    : undefined;
  const { files, instructions } = options.secure
    ? await secureSetup(
        options.host ?? [],
        options.rsa ? 'rsa' : 'ecdsa',
        resize ? resize(await edgeSections()) : '',
        fleetTopics && {
          templates: fleetTopics,
          layout: options.layout,
          commandLifetime: options.commandLifetime,
        },
      )
    : localSetup(resize ? resize(await packagedConfig('edge')) : await packagedConfig('default'));
  try {
    await writeAll(directory, files);
  } catch (error) {
    const { code, message, path: file } = error as NodeJS.ErrnoException;
    const advice = existsSync(path.join(directory, 'ca.pem'))
      ? KEEP_CA
      : 'remove it or name another directory';
    const reason = code === 'EEXIST' ? `${file} already exists; ${advice}` : message;
    io.err(`polylog: ${reason}. No files were written.\n`);
    return EXIT.failed;
  }
  const list = files.map(({ name, purpose }) => `  ${name.padEnd(16)} ${purpose}\n`).join('');
  io.out(`Created in ${directory}:\n${list}\n${resize ? resize(EDGE_NOTICE) : EDGE_OFFER}\n`);
  if (options.fleet) io.out(`${lifetimeNotice(options)}\n`);
  if (showsNextSteps) io.out(`In that directory, start the hub:\n  polylog start\n\n${instructions}`);
  return EXIT.done;
}

function localSetup(content: string): Setup {
  return {
    files: [{ name: 'polylog.toml', content, purpose: 'configuration' }],
    instructions:
      'It listens on loopback without authentication. For a network, use polylog init --secure --host NAME, or --fleet for devices.\n',
  };
}

export async function writeAll(directory: string, files: readonly Omit<NewFile, 'purpose'>[]): Promise<void> {
  await mkdir(directory, { recursive: true });
  const createdFiles: string[] = [];
  try {
    for (const { name, content, isSecret } of files) {
      const file = path.join(directory, name);
      const handle = await open(file, 'wx', isSecret ? 0o600 : 0o644);
      createdFiles.push(file);
      await handle.writeFile(content).finally(() => handle.close());
    }
  } catch (error) {
    await Promise.all(createdFiles.map((file) => rm(file)));
    throw error;
  }
}
