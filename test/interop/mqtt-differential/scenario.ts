// A scenario is a declarative list of client steps. A leading `~` in a topic, filter or client identifier is replaced
// by a unique prefix that isolates the scenario.
import type { IConnectPacket, IPublishPacket, ISubscription, Packet } from 'mqtt-packet';

export type Version = 3 | 4 | 5;

export interface Scenario {
  readonly name: string;
  readonly version: Version;
  readonly steps: readonly Step[];
  /**
   * Members of one shared subscription. The broker chooses the recipient, so their deliveries are compared together.
   */
  readonly members?: readonly string[];
}

export type Step =
  | { readonly do: 'connect'; readonly client: string; readonly packet: Connect }
  | { readonly do: 'open'; readonly client: string }
  | { readonly do: 'send'; readonly client: string; readonly packet: Packet }
  | { readonly do: 'bytes'; readonly client: string; readonly hex: string }
  /** Closes the connection without DISCONNECT. */
  | { readonly do: 'drop'; readonly client: string }
  /** Waits until the client has received `count` messages on `topic`. */
  | { readonly do: 'await'; readonly client: string; readonly topic: string; readonly count: number }
  /** Lets a delay or expiry interval elapse. */
  | { readonly do: 'sleep'; readonly seconds: number };

/** CONNECT overrides. Defaults: clean start, no keep alive, the client's name as identifier, the scenario's version. */
export interface Connect extends Partial<IConnectPacket> {
  /** Sends no acknowledgements, so that messages stay in flight. */
  readonly withholdAcks?: boolean;
}

export const connect = (client: string, packet: Connect = {}): Step => ({ do: 'connect', client, packet });

export const subscribe = (
  client: string,
  filter: string,
  qos: 0 | 1 | 2 = 0,
  overrides: Partial<ISubscription> & { readonly identifier?: number } = {},
): Step => {
  const { identifier, ...options } = overrides;
  return {
    do: 'send',
    client,
    packet: {
      cmd: 'subscribe',
      messageId: 10,
      subscriptions: [{ topic: filter, qos, ...options }],
      ...(identifier === undefined ? {} : { properties: { subscriptionIdentifier: identifier } }),
    },
  };
};

export const unsubscribe = (client: string, ...filters: string[]): Step => ({
  do: 'send',
  client,
  packet: { cmd: 'unsubscribe', messageId: 11, unsubscriptions: filters },
});

let identifiers = 100;

export const publish = (
  client: string,
  topic: string,
  payload: string,
  overrides: Partial<IPublishPacket> = {},
): Step => {
  identifiers += 1;
  return {
    do: 'send',
    client,
    packet: {
      cmd: 'publish',
      topic,
      payload,
      qos: 0,
      dup: false,
      retain: false,
      messageId: identifiers,
      ...overrides,
    },
  };
};

export const disconnect = (client: string, reasonCode = 0): Step => ({
  do: 'send',
  client,
  packet: { cmd: 'disconnect', reasonCode },
});

export const dropConnection = (client: string): Step => ({ do: 'drop', client });
export const bytes = (client: string, hex: string): Step => ({ do: 'bytes', client, hex });
export const open = (client: string): Step => ({ do: 'open', client });
export const until = (client: string, topic: string, count = 1): Step => ({
  do: 'await',
  client,
  topic,
  count,
});
export const sleep = (seconds: number): Step => ({ do: 'sleep', seconds });
export const ping = (client: string): Step => ({ do: 'send', client, packet: { cmd: 'pingreq' } });

export const QOS = [0, 1, 2] as const;
export const NO_CLEAN_START = { clean: false } as const;

export const forVersion = (version: 4 | 5, name: string, steps: readonly Step[]): Scenario => ({
  name,
  version,
  steps,
});
export const only5 = (name: string, ...steps: Step[]): Scenario[] => [forVersion(5, name, steps)];
export const both = (name: string, ...steps: Step[]): Scenario[] => [
  forVersion(4, name, steps),
  forVersion(5, name, steps),
];

/** Builds a scenario for both versions, passing the CONNECT options of a persistent session. */
export const persistent = (name: string, steps: (session: object) => readonly Step[]): Scenario[] => [
  forVersion(4, name, steps(NO_CLEAN_START)),
  forVersion(5, name, steps({ ...NO_CLEAN_START, properties: { sessionExpiryInterval: 600 } })),
];
