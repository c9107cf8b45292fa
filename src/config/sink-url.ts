// Parses a sink's URL, whose scheme selects the writer.
import type { SinkTarget } from '../../protocols/port/index.ts';
import { isTargetUrl } from './backup.ts';

export interface SinkUrl {
  readonly kind: SinkTarget['kind'];
  /** Whether the scheme implies TLS. */
  readonly isTls: boolean;
  /** Each is `host` or `host:port`. Only HTTP is limited to one, and Kafka's always have a port. */
  readonly hosts: readonly string[];
  readonly user: string | undefined;
  readonly password: string | undefined;
  readonly withoutCredentials: string;
  /** Omits the query and an HTTP path, in which webhooks carry their tokens. */
  readonly display: string;
}

const KINDS: ReadonlyMap<string, SinkTarget['kind']> = new Map([
  ['http', 'http'],
  ['https', 'http'],
  ['postgres', 'postgres'],
  ['postgresql', 'postgres'],
  ['kafka', 'kafka'],
  ['kafkas', 'kafka'],
]);
const KAFKA_PORT = 9092;

/** Returns undefined if the URL is invalid. The standard parser cannot be used alone, because it accepts only one host. */
export function parseSinkUrl(url: string): SinkUrl | undefined {
  if (isTargetUrl(url)) {
    const location = new URL(url).href.replace(/(?<!\/)\/$/, '');
    const connection = { isTls: false, hosts: [], user: undefined, password: undefined };
    return { kind: 'parquet', ...connection, withoutCredentials: location, display: location };
  }
  const match = /^([a-z]+):\/\/(?:([^/?#\s]*)@)?([^/?#@\s\\]*)(\/[^?#\s]*)?(\?[^#\s]*)?$/.exec(url);
  const [, scheme = '', credentials = '', authority = '', path = '', query = ''] = match ?? [];
  const kind = KINDS.get(scheme);
  if (kind === undefined) return undefined;
  const hosts = authority.split(',');
  // libpq also takes an empty host, and the percent-encoded directory of a socket.
  const isSocket = (host: string): boolean => kind === 'postgres' && /^(?:%2f[^:]*)?(?::\d+)?$/i.test(host);
  if (!hosts.every((host) => isSocket(host) || URL.canParse(`http://${host}`))) return undefined;
  if (kind === 'kafka' ? path.length > 1 || query !== '' : kind === 'http' && hosts.length > 1)
    return undefined;
  // An unescaped "/" in a password would move the rest of it into the path, which is displayed.
  if (kind === 'postgres' && path.includes('@')) return undefined;
  const [user = '', ...password] = credentials.split(':');
  try {
    return {
      kind,
      isTls: scheme === 'https' || scheme === 'kafkas',
      hosts: hosts.map((host) => (kind !== 'kafka' || /:\d+$/.test(host) ? host : `${host}:${KAFKA_PORT}`)),
      user: decodeURIComponent(user) || undefined,
      password: decodeURIComponent(password.join(':')) || undefined,
      withoutCredentials: `${scheme}://${authority}${path}${query}`,
      display: `${scheme}://${authority}${kind === 'postgres' ? path : ''}`,
    };
  } catch (error) {
    if (error instanceof URIError) return undefined;
    throw error;
  }
}
