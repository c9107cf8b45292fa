import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DEFAULT_TEMPLATES } from '../../protocols/mapping/device-topics.ts';
import { secureSetup } from '../../src/cli/init/secure-setup.ts';

/** Writes the files of `polylog init --fleet --host hub.example`, and returns the configuration's path. */
export async function writeFleet(directory: string, moreToml = ''): Promise<string> {
  const fleet = { templates: DEFAULT_TEMPLATES, layout: undefined, commandLifetime: undefined };
  const { files } = await secureSetup(['hub.example'], 'ecdsa', '', fleet);
  for (const { name, content } of files) writeFileSync(join(directory, name), content);
  const file = join(directory, 'polylog.toml');
  appendFileSync(file, `\n${moreToml}`);
  return file;
}
