// The credentials and TLS settings of every command that connects to a hub.
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { type Command, Option } from 'commander';
import { normalizePem } from '../../../protocols/net/pem.ts';
import type { ScramMechanism } from '../../../protocols/port/index.ts';
import { bearerCredentials } from '../../admin/auth/credentials.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { passwordFromStdin } from './password.ts';

export interface CredentialOptions {
  readonly user?: string;
  readonly username?: string;
  readonly passwordStdin?: boolean;
  readonly mechanism?: 'plain' | ScramMechanism;
  readonly ca?: string;
  readonly cert?: string;
  readonly certKey?: string;
}

export interface Credentials {
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly mechanism?: CredentialOptions['mechanism'];
  /** An API token or JWT. Never set together with `user`. */
  readonly token?: string;
  /** PEM text. Undefined if no TLS file was named. */
  readonly tls: { readonly ca?: string; readonly cert?: string; readonly key?: string } | undefined;
}

const HELP_GROUP = 'Credentials (or set POLYLOG_TOKEN):';

export function addCredentialOptions(command: Command): Command {
  const options = [
    new Option(
      '--user <name>',
      'log in with POLYLOG_PASSWORD or a prompted password (default: POLYLOG_USER)',
    ),
    new Option('-u, --username <name>', 'like --user, but never prompts').conflicts('user'),
    new Option('--password-stdin', 'read the password from standard input'),
    new Option('--ca <file>', 'trusted CA certificates (default: POLYLOG_CA)'),
    new Option('--cert <file>', 'client certificate (default: POLYLOG_CERT)'),
    new Option('--cert-key <file>', "the client certificate's private key (default: POLYLOG_CERT_KEY)"),
  ];
  for (const option of options) command.addOption(option.helpGroup(HELP_GROUP));
  return command;
}

export function mechanismOption(): Option {
  return new Option('--mechanism <name>', 'password mechanism')
    .choices(['plain', 'scram-sha-256', 'scram-sha-512'])
    .helpGroup(HELP_GROUP);
}

/** A user on the command line takes precedence over POLYLOG_TOKEN, and the token over POLYLOG_USER. */
export async function resolveCredentials(
  options: CredentialOptions,
  io: CliIo,
  protocol: 'http' | 'mqtt' | 'kafka',
): Promise<Credentials> {
  const { environment } = io;
  const tls = await readTlsFiles(options, io);
  const namedUser = options.user ?? options.username;
  const token = environment['POLYLOG_TOKEN']?.trim();
  // API tokens are valid only for HTTP.
  if (namedUser === undefined && token && (protocol === 'http' || bearerCredentials(token).kind === 'jwt'))
    return { token, tls };

  const user = namedUser ?? (environment['POLYLOG_USER'] || undefined);
  if (user === undefined) {
    if (options.passwordStdin) throw new CommandError('--password-stdin requires --user.', EXIT.usage);
    return { tls };
  }
  let password = protocol === 'mqtt' ? environment['POLYLOG_MQTT_PASSWORD'] : undefined;
  if (options.passwordStdin) password = await passwordFromStdin(io);
  password ??= environment['POLYLOG_PASSWORD'];
  if (options.username === undefined) password ??= await io.promptSecret?.('Password: ');
  // MQTT allows a user name without a password.
  if (password === undefined && protocol !== 'mqtt')
    throw new CommandError(
      `No password for "${user}". Set POLYLOG_PASSWORD or use --password-stdin.`,
      EXIT.usage,
    );
  return { user, password, mechanism: options.mechanism, tls };
}

/** For commands that read their data from standard input. */
export function rejectPasswordStdin(command: Command): void {
  if (command.opts<CredentialOptions>().passwordStdin)
    command.error(
      'error: standard input holds the data to send. Set POLYLOG_PASSWORD instead of --password-stdin.',
    );
}

async function readTlsFiles(options: CredentialOptions, io: CliIo): Promise<Credentials['tls']> {
  const readPem = async (file: string | undefined, label: string): Promise<string | undefined> => {
    if (!file) return undefined;
    const bytes = await readFile(path.resolve(io.workingDirectory, file)).catch(({ message }: Error) => {
      throw new CommandError(`Cannot read ${file}: ${message}`, EXIT.usage);
    });
    const text = normalizePem(bytes);
    if (text.includes(`${label}-----`)) return text;
    throw new CommandError(`${file} contains no ${label.toLowerCase()} in PEM format.`, EXIT.usage);
  };
  const certFile = options.cert ?? io.environment['POLYLOG_CERT'];
  const ca = await readPem(options.ca ?? io.environment['POLYLOG_CA'], 'CERTIFICATE');
  const cert = await readPem(certFile, 'CERTIFICATE');
  const key = await readPem(options.certKey || io.environment['POLYLOG_CERT_KEY'] || certFile, 'PRIVATE KEY');
  if (key === undefined) return ca === undefined ? undefined : { ca };
  if (cert === undefined) throw new CommandError('--cert-key requires --cert.', EXIT.usage);
  return { cert, key, ...(ca === undefined ? {} : { ca }) };
}

/** Describes a connection error, with the fix for common TLS mistakes. */
export function describeConnectionError(error: unknown): string {
  const { code = '', message } = error as { code?: string; message?: string };
  if (/SELF_SIGNED|UNABLE_TO_(?:VERIFY|GET_ISSUER)/.test(code))
    return `its certificate is not trusted (${code}); name its CA with --ca or POLYLOG_CA`;
  if (/wrong version number|packet length too long/.test(message ?? ''))
    return 'the listener does not use TLS; use a TLS port, or a plaintext address without --ca and POLYLOG_CA';
  return message?.trim() || code;
}
