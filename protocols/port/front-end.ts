// The interface that a protocol front end implements.

import type { AuthMechanism } from './authentication.ts';
import type { GroupAdmin, TransactionAdmin } from './kafka-admin.ts';
import type { MessagingDirectory } from './mqtt-admin.ts';
import type { Service } from './service.ts';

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
  /** The most plaintext in a record that the hub sends. Defaults to 16 KiB. */
  readonly recordBytesMax?: number;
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
  /** Such as `mqtt-ws`. Defaults to the front end's protocol over TCP. */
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
  /** `connectionsMax` is an estimate for TLS, which the measured memory of the connections can lower. */
  readonly isLimitEstimated?: boolean;
  /** New connections per second. Unlimited by default. */
  readonly connectRateMax?: number;
  /** MQTT: the idle time before TCP keepalive probes, for every client. */
  readonly tcpKeepaliveMs?: number | undefined;
}

export interface ListenerView {
  readonly name: string;
  readonly protocol: string;
  readonly host: string;
  readonly port: number;
  readonly connections: number;
  /** Set if a limit has turned a client away in the last five minutes. `count` is the total since the listener opened. */
  readonly refusals?: { readonly count: number; readonly lastReason: string };
  /** Why a port that was closed for a time cannot be bound again. */
  readonly reopenError?: string;
  /** The MQTT clients that have recently exceeded `mqtt.connect_timeout`. */
  readonly connectTimeouts?: RejectionGroup | undefined;
  /** Set on TLS listeners. */
  readonly certificateExpiresAtMs?: number;
  /** How long before that expiry the warning starts. */
  readonly certificateWarningMs?: number;
  /** The certificates that a TLS listener presents, in PEM format. */
  readonly certificateChain?: string;
  /** Set while the TLS files cannot be loaded. Any previous certificate stays in use. */
  readonly certificateError?: string;
  /** The earliest next update of the listener's revocation lists. */
  readonly crlExpiresAtMs?: number;
  /** The first of the listener's certificate authorities to expire. */
  readonly authority?: AuthorityExpiry | undefined;
  readonly caFile?: CaFileView | undefined;
  /** Set on TLS listeners other than HTTP ones. `total` counts since the listener opened. */
  readonly certificateRejections?: { readonly total: number; readonly recent: readonly RejectionGroup[] };
  /** Set on a Kafka listener that has refused requests for their old version in the last 15 minutes. */
  readonly oldRequests?: readonly OldRequest[];
}

export interface OldRequest {
  readonly api: string;
  readonly version: number;
  readonly versionMin: number;
  readonly clientId: string;
  readonly remoteAddress: string;
}

export type CertificateView = Pick<
  ListenerView,
  | 'name'
  | 'certificateExpiresAtMs'
  | 'certificateWarningMs'
  | 'certificateError'
  | 'crlExpiresAtMs'
  | 'authority'
>;

export interface AuthorityExpiry {
  readonly name: string;
  readonly file: string;
  readonly expiresAtMs: number;
  /** How long before the expiry the warning starts. */
  readonly warningMs: number;
}

/** The ca.pem beside a listener's certificate, which `polylog init` writes for the clients. */
export interface CaFileView {
  readonly file: string;
  readonly certificateFile: string;
  /** The file's certificates, without any other content. */
  readonly pem: string;
  /** The listener's certificates lead to a CA in the file. */
  readonly hasIssuer: boolean;
  /** The file is the listener's `tls.ca`, and has no CA from `polylog init`. */
  readonly isForClientCertificates: boolean;
}

/** Recent handshakes that failed for the same cause. */
export interface RejectionGroup {
  readonly cause: string;
  /** The latest client addresses, newest first. */
  readonly addresses: readonly string[];
  readonly hasMoreAddresses: boolean;
}

/** A service with listeners. */
export interface FrontEnd extends Service {
  /** Also starts the front end, if it has not started. */
  listen(options: ListenerOptions): Promise<ListenerView>;
  listeners(): readonly ListenerView[];
  /** Applies a listener's new limits and security settings. Its address and transport cannot change. */
  changeListener?(options: ListenerOptions): void;
  /** Drains one listener and resolves when its connections are closed. */
  closeListener?(name: string): Promise<void>;
  readonly groups?: GroupAdmin;
  readonly transactions?: TransactionAdmin;
  /** Undefined until `listen` or `start` has completed. */
  readonly messaging?: MessagingDirectory | undefined;
  /** Stops accepting, finishes in-flight requests and disconnects clients gracefully. */
  drain(onProgress?: () => void): Promise<void>;
  /** Closes all remaining connections and resources. Idempotent. */
  close(onProgress?: () => void): Promise<void>;
}
