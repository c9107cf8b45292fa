// Parses the URL and the column sources of a PostgreSQL sink.
import type { ColumnSource } from '../../protocols/port/index.ts';

const DEFAULT_PORT = 5432;
const WHOLE_PARTS = ['topic', 'partition', 'offset', 'time', 'mqtt_topic', 'headers'] as const;
/** Every mode that encrypts also verifies the certificate. */
const TLS_MODES = ['require', 'verify-ca', 'verify-full'];
const PATH_STEP = /\.(?:"([^"]*)"|([^."]+))/g;

export interface PostgresUrl {
  /** A name, an address, or the directory of a Unix socket. */
  readonly host: string;
  readonly port: number;
  readonly database: string | undefined;
  readonly requiresTls: boolean;
}

/** Returns undefined if the URL has an unsupported parameter or an invalid escape. */
export function parsePostgresUrl(text: string): PostgresUrl | undefined {
  if (!URL.canParse(text)) return undefined;
  const { hostname, port, pathname, searchParams } = new URL(text);
  const { sslmode = 'disable', host, ...others } = Object.fromEntries(searchParams);
  const requiresTls = TLS_MODES.includes(sslmode);
  if (Object.keys(others).length > 0 || !(requiresTls || sslmode === 'disable')) return undefined;
  try {
    return {
      host: host || hostname.replace(/^\[(.*)\]$/, '$1'),
      port: port === '' ? DEFAULT_PORT : Number(port),
      database: decodeURIComponent(pathname.slice(1)) || undefined,
      requiresTls,
    };
  } catch (error) {
    if (error instanceof URIError) return undefined;
    throw error;
  }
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
