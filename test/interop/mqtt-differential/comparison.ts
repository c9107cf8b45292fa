// Compares two brokers' transcripts of a scenario.
import type { Played } from './play.ts';
import type { Scenario } from './scenario.ts';

export interface Difference {
  /** `<version> <scenario>` */
  readonly scenario: string;
  /** `<client> <nth connection> <kind of packet, or topic>`, or `members <topic>` */
  readonly place: string;
  readonly peer: string;
  readonly hub: string;
}

export function differences(
  { version, name, members = [] }: Scenario,
  peer: Played,
  hub: Played,
): Difference[] {
  const [peerPackets, hubPackets] = [flatten(peer, members), flatten(hub, members)];
  return [...new Set([...peerPackets.keys(), ...hubPackets.keys()])]
    .filter((place) => peerPackets.get(place) !== hubPackets.get(place))
    .map((place) => ({
      scenario: `${version} ${name}`,
      place,
      peer: peerPackets.get(place) ?? 'nothing',
      hub: hubPackets.get(place) ?? 'nothing',
    }));
}

/** Flattens the transcripts into one string per `Difference.location`. */
function flatten({ transcripts }: Played, members: readonly string[]): Map<string, string> {
  const places = new Map<string, string>();
  const shared = new Map<string, string[]>();
  for (const [connection, { answers, deliveries }] of transcripts) {
    const isMember = members.includes(connection.split(' ')[0] ?? '');
    for (const [kind, packets] of Object.entries(answers)) {
      // A member's PUBREL count depends on how the broker distributes messages.
      if (!(isMember && kind === 'pubrel')) places.set(`${connection} ${kind}`, packets.join(' '));
    }
    for (const [topic, packets] of Object.entries(deliveries)) {
      if (isMember) shared.set(topic, [...(shared.get(topic) ?? []), ...packets.map(withoutIdentifier)]);
      else places.set(`${connection} ${topic}`, packets.join(' '));
    }
  }
  for (const [topic, packets] of shared) places.set(`members ${topic}`, packets.sort().join(' '));
  return places;
}

const withoutIdentifier = (delivery: string): string => delivery.replace(/,"identifier":\d+/, '');
