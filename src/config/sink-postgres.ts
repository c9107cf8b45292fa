// Parses the URL and the column sources of a PostgreSQL sink.
import type { ColumnSource, PostgresHost, PostgresTarget } from '../../protocols/port/index.ts';

const DEFAULT_PORT = 5432;
/** libpq's default, which depends on how it was built. */
const DEFAULT_SOCKET_DIRECTORY = process.platform === 'linux' ? '/var/run/postgresql' : '/tmp';
const WHOLE_PARTS = ['topic', 'partition', 'offset', 'time', 'mqtt_topic', 'headers'] as const;
const PATH_STEP = /\.(?:"([^"]*)"|([^."]+))/g;

const ANY = /^[^\0]*$/;
const COUNT = /^\d{1,6}$/;
/** libpq's parameters with the values that the sink can honour. */
const PARAMETERS: ReadonlyMap<string, RegExp> = new Map([
  ...['host', 'dbname', 'user', 'application_name', 'options', 'sslrootcert', 'sslcert', 'sslkey'].map(
    (name) => [name, ANY] as const,
  ),
  ['port', /^[\d,]*$/],
  ['sslmode', /^(?:disable|allow|prefer|require|verify-ca|verify-full)$/],
  ['channel_binding', /^(?:disable|prefer|require)$/],
  ['target_session_attrs', /^(?:any|read-write|primary)$/],
  ['connect_timeout', COUNT],
  // These have no effect: the sink always uses TCP keepalive and UTF-8, and never GSSAPI.
  ...['keepalives', 'keepalives_idle', 'keepalives_interval', 'keepalives_count'].map(
    (name) => [name, COUNT] as const,
  ),
  ['client_encoding', /^utf-?8$/i],
  ['gssencmode', /^(?:disable|prefer)$/],
]);

export interface PostgresUrl {
  readonly connection: Pick<
    PostgresTarget,
    | 'host'
    | 'port'
    | 'otherHosts'
    | 'database'
    | 'optionalTls'
    | 'channelBinding'
    | 'connectTimeoutMs'
    | 'applicationName'
    | 'serverOptions'
  >;
  readonly user: string | undefined;
  /** Defined if the URL requires TLS or names a file for it. The certificate is then always verified. */
  readonly tls: Readonly<Record<'ca' | 'cert' | 'key', string | undefined>> | undefined;
}

/**
 * Parses a connection URI of libpq, without its credentials.
 * @returns the problem if it is invalid, which never quotes a value
 */
export function parsePostgresUrl(text: string): PostgresUrl | string {
  try {
    return parseUrl(text);
  } catch (error) {
    if (error instanceof URIError) return 'has an invalid escape';
    throw error;
  }
}

function parseUrl(text: string): PostgresUrl | string {
  const [, authority = '', path = '', query = ''] = /^\w+:\/\/([^/?]*)\/?([^?]*)\??(.*)$/.exec(text) ?? [];
  const given: Record<string, string | undefined> = {};
  for (const pair of query.split('&').filter((pair) => pair !== '')) {
    const [name = '', ...rest] = pair.split('=').map(decodeURIComponent);
    const value = rest.join('=');
    if (!PARAMETERS.has(name)) return 'has an unsupported parameter';
    if (!PARAMETERS.get(name)!.test(value)) return `has an unsupported value for ${name}`;
    given[name] = value || undefined;
  }
  const hosts = hostsOf(authority, given['host'], given['port']);
  if (hosts === undefined) return 'needs one port from 1 to 65535, or one for each host';
  const channelBinding = (given['channel_binding'] ?? 'prefer') as PostgresTarget['channelBinding'];
  const { sslmode = 'prefer', sslrootcert, sslcert, sslkey } = given;
  if (sslmode === 'disable' && channelBinding === 'require')
    return 'requires channel binding, but disables TLS';
  const optionalTls = sslmode === 'prefer' || sslmode === 'allow' ? sslmode : undefined;
  const hasFiles = (sslrootcert ?? sslcert ?? sslkey) !== undefined;
  const requiresTls = sslmode !== 'disable' && (hasFiles || optionalTls === undefined);
  return {
    connection: {
      ...hosts[0]!,
      otherHosts: hosts.slice(1),
      database: given['dbname'] ?? (decodeURIComponent(path) || undefined),
      optionalTls,
      channelBinding,
      connectTimeoutMs: 1000 * Number(given['connect_timeout'] ?? 0) || undefined,
      applicationName: given['application_name'],
      serverOptions: given['options'],
    },
    user: given['user'],
    tls: requiresTls
      ? { ca: sslrootcert === 'system' ? undefined : sslrootcert, cert: sslcert, key: sslkey }
      : undefined,
  };
}

/** The parameters replace the authority's lists of hosts and ports. A single port applies to every host. */
function hostsOf(
  authority: string,
  hostList: string | undefined,
  portList: string | undefined,
): PostgresHost[] | undefined {
  const entries = authority.split(',').map((entry) => /^(?:\[(.*)\]|([^:]*))(?::(.*))?$/.exec(entry)!);
  const names = hostList?.split(',') ?? entries.map(([, ipv6, name]) => decodeURIComponent(ipv6 ?? name!));
  const ports = (portList?.split(',') ?? entries.map(([, , , port]) => port)).map((port) =>
    Number(port || DEFAULT_PORT),
  );
  if (ports.length !== 1 && ports.length !== names.length) return undefined;
  if (!ports.every((port) => Number.isInteger(port) && port >= 1 && port <= 65_535)) return undefined;
  return names.map((name, index) => ({
    host: name || DEFAULT_SOCKET_DIRECTORY,
    port: ports[index] ?? ports[0]!,
  }));
}

/** Returns undefined if `from` names no part of a record. */
export function parseColumnSource(from: string): ColumnSource | undefined {
  const whole = WHOLE_PARTS.find((part) => part === from);
  if (whole !== undefined) return { part: whole };
  const [, part, rest = ''] = /^(\w+)(\..+)?$/.exec(from) ?? [];
  if (part === 'header' && rest !== '') return { part, name: rest.slice(1) };
  if (part === 'level' && /^\.[1-9]\d{0,4}$/.test(rest)) return { part, level: Number(rest.slice(1)) };
  if ((part !== 'key' && part !== 'value') || rest.replace(PATH_STEP, '') !== '') return undefined;
  return { part, path: [...rest.matchAll(PATH_STEP)].map(([, quoted, plain]) => quoted ?? plain!) };
}

/** Returns undefined unless `from` names the value or one of its fields. */
export function valuePathOf(from: string): readonly string[] | undefined {
  const source = parseColumnSource(from);
  return source?.part === 'value' ? source.path : undefined;
}
