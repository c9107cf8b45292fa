// The interface that a protocol front end implements.

import type { GroupDirectory, TransactionDirectory } from './kafka-admin.ts';
import type { MetricSink } from './metrics.ts';
import type { MessagingDirectory } from './mqtt-admin.ts';

export interface ListenerOptions {
  /** Which of the front end's transports is spoken; absent = the protocol itself. */
  readonly protocol?: string;
  /** Addresses and networks ("10.0.0.0/8") of proxies that say with a PROXY header where a client is; nobody else is let in. */
  readonly proxyTrusted?: readonly string[];
  /** Origins of web pages that may connect, "*" = any. */
  readonly origins?: readonly string[];
  /** Unique name from the configuration. */
  readonly name: string;
  readonly host: string;
  /** 0 = any free port. */
  readonly port: number;
  readonly connectionsMax: number;
  /** Connections a second; one above is told to come back later. Absent = any number. */
  readonly connectRateMax?: number;
}

export interface ListenerView {
  readonly name: string;
  readonly protocol: string;
  readonly host: string;
  readonly port: number;
  readonly connections: number;
}

export interface FrontEnd {
  readonly protocol: string;
  /** More names by which listeners ask for it: other transports of the protocol. */
  readonly transports?: readonly string[];
  listen(options: ListenerOptions): Promise<ListenerView>;
  listeners(): readonly ListenerView[];
  /** Makes `messaging` be there without a listener. */
  open?(): Promise<void>;
  /**
   * One listener takes other limits and rules, for connections made from now on; its address and transport stay.
   * Front ends without it have to be started again for that, and for the next.
   */
  changeListener?(options: ListenerOptions): void;
  /** One listener stops accepting at once; its connections are treated as by `drain`. Resolves when they are gone. */
  closeListener?(name: string): Promise<void>;
  /** Gives what it has counted. */
  collect?(sink: MetricSink): void;
  readonly groups?: GroupDirectory;
  readonly transactions?: TransactionDirectory;
  /** Undefined until it listens, or is opened. */
  readonly messaging?: MessagingDirectory | undefined;
  /** Stops accepting and says goodbye as the protocol does; requests in flight are answered. */
  drain(): Promise<void>;
  /** Closes what is left. Idempotent. */
  close(): Promise<void>;
}
