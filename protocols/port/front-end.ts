// The interface that a protocol front end implements.

import type { AuthMechanism } from './authentication.ts';
import type { DelayQueue } from './delayed.ts';
import type { GroupAdmin, TransactionAdmin } from './kafka-admin.ts';
import type { MetricSink } from './metrics.ts';
import type { MessagingDirectory } from './mqtt-admin.ts';
import type { SinkAdmin } from './sinks.ts';

export interface TlsOptions {
  /** Absolute paths of PEM files. */
  readonly cert: string;
  readonly key: string;
  readonly ca?: string;
  readonly crl?: string;
  /** Defaults to TLS 1.2. */
  readonly minVersion?: 'TLSv1.2' | 'TLSv1.3';
  /** An OpenSSL cipher list. Defaults to Node's. */
  readonly ciphers?: string;
  readonly clientAuth: 'none' | 'request' | 'require';
  /** The certificate field that names the client. Defaults to the first of these that is present. */
  readonly clientName?: 'cn' | 'san-dns' | 'san-uri' | 'san-email';
}

export interface ListenerSecurity {
  readonly tls?: TlsOptions;
  /** Accepted login mechanisms. Without them, every client is anonymous. */
  readonly auth?: readonly AuthMechanism[];
  /** Whether a listener with `auth` also admits clients that present no credentials. */
  readonly anonymous?: boolean;
}

export interface ListenerOptions extends ListenerSecurity {
  /** One of {@link FrontEnd.transports}. Defaults to the front end's protocol over TCP. */
  readonly protocol?: string;
  /** Addresses or CIDR ranges of proxies. If set, only they may connect, and they must send a PROXY header. */
  readonly proxyTrusted?: readonly string[];
  /** Origins of the web pages that may connect; "*" allows any. */
  readonly origins?: readonly string[];
  readonly name: string;
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  readonly connectionsMax: number;
  /** New connections per second. Unlimited by default. */
  readonly connectRateMax?: number;
}

export interface ListenerView {
  readonly name: string;
  readonly protocol: string;
  readonly host: string;
  readonly port: number;
  readonly connections: number;
  /** Set on TLS listeners. */
  readonly certificateExpiresAtMs?: number;
  /** The earliest next update of the listener's revocation lists. */
  readonly crlExpiresAtMs?: number;
}

export interface FrontEnd {
  readonly protocol: string;
  /** Additional listener protocols that the front end serves, such as `mqtt-ws`. */
  readonly transports?: readonly string[];
  listen(options: ListenerOptions): Promise<ListenerView>;
  listeners(): readonly ListenerView[];
  /** Makes `messaging` available without a listener. */
  open?(): Promise<void>;
  /** Applies a listener's new limits and security settings. Its address and transport cannot change. */
  changeListener?(options: ListenerOptions): void;
  /** Drains one listener and resolves when its connections are closed. */
  closeListener?(name: string): Promise<void>;
  collect?(sink: MetricSink): void;
  readonly groups?: GroupAdmin;
  readonly transactions?: TransactionAdmin;
  readonly sinks?: SinkAdmin;
  readonly delayQueue?: DelayQueue;
  /** Undefined until `listen` or `open` has completed. */
  readonly messaging?: MessagingDirectory | undefined;
  /** Stops accepting, finishes in-flight requests and disconnects clients gracefully. */
  drain(): Promise<void>;
  /** Closes all remaining connections and resources. Idempotent. */
  close(): Promise<void>;
}
