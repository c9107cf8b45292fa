// `polylog init --renew`: issues a new hub.pem from the existing CA. The key stays, so a running hub never finds a
// certificate and a key that do not match.
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile, realpath, stat } from 'node:fs/promises';
import path from 'node:path';
import { normalizePem } from '../../../protocols/net/pem.ts';
import { expandHome } from '../../config/data-directory.ts';
import { CommandError } from '../command-error.ts';
import { replaceFile } from '../replace-file.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { hostsOf, reissue } from './local-ca.ts';

export interface RenewOptions {
  readonly host?: readonly string[];
  readonly caKey?: string;
}

const DIRECTORY_HINT = 'Name the directory that polylog init wrote.';

export async function renew(target: string, options: RenewOptions, io: CliIo): Promise<void> {
  const resolve = (name: string, ...rest: string[]): string =>
    path.resolve(io.workingDirectory, expandHome(name), ...rest);
  const hubFile = resolve(target, 'hub.pem');
  const caFile = resolve(target, 'ca.pem');
  const keyFile = options.caKey === undefined ? resolve(target, 'ca.key') : resolve(options.caKey);
  const ca = await readPem(caFile, (pem) => new X509Certificate(pem), DIRECTORY_HINT);
  const previous = await readPem(hubFile, (pem) => new X509Certificate(pem), DIRECTORY_HINT);
  const caKey = await readPem(keyFile, createPrivateKey, "Name the CA's unencrypted key with --ca-key.");
  if (!ca.checkPrivateKey(caKey))
    throw new CommandError(`${keyFile} is not the key of ${caFile}. Name that key with --ca-key.`);
  if (!previous.verify(ca.publicKey))
    throw new CommandError(`${hubFile} was not issued by ${caFile}. Renew it with its own CA.`);
  if (Date.parse(ca.validTo) <= Date.now())
    throw new CommandError(
      `${caFile} expired on ${expiryDate(ca)}. Check the clock, or run polylog init in another directory for a new CA.`,
    );

  const previousHosts = hostsOf(previous);
  const hosts = [...new Set([...previousHosts, ...(options.host ?? [])])];
  let renewed: X509Certificate;
  try {
    renewed = new X509Certificate(await reissue(ca, caKey, previous, hosts, Date.now()));
    await replaceFile(await realpath(hubFile), renewed.toString(), (await stat(hubFile)).mode & 0o777);
  } catch (error) {
    throw new CommandError(`Cannot renew ${hubFile}: ${(error as Error).message}`);
  }
  io.out(`Renewed ${hubFile} until ${expiryDate(renewed)}, for ${hosts.join(', ')}.
A running hub loads it within 5 seconds. Clients keep their ca.pem.
`);
  if (hosts.length > previousHosts.length)
    io.out('The listeners keep their "bind" and "advertised" addresses, which are in polylog.toml.\n');
  if (renewed.validTo === ca.validTo)
    io.err(`warning: the CA also expires on ${expiryDate(ca)}. Clients need a new CA before then.\n`);
}

async function readPem<Parsed>(file: string, parse: (pem: string) => Parsed, hint: string): Promise<Parsed> {
  try {
    return parse(normalizePem(await readFile(file)));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new CommandError(
      `Cannot read ${file}: ${code === 'ENOENT' ? 'it does not exist' : message}. ${hint}`,
    );
  }
}

function expiryDate({ validTo }: X509Certificate): string {
  return new Date(validTo).toISOString().slice(0, 10);
}
