// Authentication and authorization hooks, named as in aedes. An absent hook allows the operation at no cost. The hub's
// access rules apply in addition.
//
// The publish, subscribe and forward hooks are synchronous to preserve message order. Do asynchronous lookups in
// `preConnect` or `authenticate`.
import type { ConnectPacket } from './wire/packets/connect.ts';
import type { QoS } from './wire/packets/publish.ts';

/** The CONNECT packet that `preConnect` and `authenticate` receive. */
export type HookConnect = ConnectPacket;

/** The client that a hook is called for. */
export interface HookClient {
  readonly clientId: string;
  readonly listener: string;
  readonly remoteAddress: string;
  /** In `authenticate` only: the user that the listener's `auth` has verified. */
  readonly user?: string;
}

/** An MQTT 5 reason code (0x80 or above) to deny, or undefined to allow. */
export type Verdict = number | undefined;

export interface Identity {
  /** The principal whose access rules apply to the client. Ignored on a listener with `auth`. */
  readonly principal?: string;
  readonly refusal?: Verdict;
}

export interface HookPublish {
  readonly topic: string;
  readonly qos: QoS;
  readonly retain: boolean;
}

export interface Hooks {
  /** Called for each valid CONNECT before it takes effect. */
  preConnect?(client: HookClient, packet: HookConnect): Verdict | Promise<Verdict>;
  /** Identifies the client. Deny with 0x86 (bad credentials) or 0x87 (not authorized). */
  authenticate?(client: HookClient, packet: HookConnect): Identity | Promise<Identity>;
  /** Called for each publish, including wills. Deny with a PUBACK reason code such as 0x87, 0x90 or 0x97. */
  authorizePublish?(client: HookClient, publish: HookPublish): Verdict;
  /** Called for each filter in SUBSCRIBE. Deny with a SUBACK reason code such as 0x87, 0x8F or 0x97. */
  authorizeSubscribe?(
    client: HookClient,
    subscription: { readonly filter: string; readonly qos: QoS },
  ): Verdict;
  /** Called before each delivery to a subscriber. Return false to skip the message. */
  authorizeForward?(client: HookClient, topic: string): boolean;
  /** Called after a publish has been stored in the log. */
  published?(client: HookClient, publish: HookPublish): void;
}

export const ALLOW_ALL: Hooks = {};
