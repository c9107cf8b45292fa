import { describe, expect, it } from 'vitest';
import { NO_MAPPINGS } from '../../../../../protocols/mapping/mappings.ts';
import type { FakeClient } from '../../delivery/dispatch/delivery-fixture.ts';
import { DeliveryFixture, settle } from '../../delivery/dispatch/delivery-fixture.ts';

/** Redelivers all records of a topic, which is faster than publishing new ones. */
function sendAgain(fixture: DeliveryFixture, client: FakeClient, topic: string): void {
  const partition = fixture.partition(topic);
  const source = { partition, name: NO_MAPPINGS.createTopicName(topic), position: 0, closed: false };
  const reader = fixture.newReader();
  reader.open(partition.rangeFrom(0, 1 << 20));
  while (reader.next(0)) {
    const match = reader.match(source);
    reader.read(match);
    reader.settle(client.session, match.deliveries[0]!, 'send');
  }
}

describe('outbound packet IDs', () => {
  it('roll over and skip those that are in use', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c', { version: 4 });
    client.acknowledges = false;
    for (let index = 0; index < 500; index++) fixture.publish('t', 't', '');
    await settle();
    fixture.subscribe(client, '#', { qos: 1 });
    fixture.publish('held', 'held', 'held');
    await settle();
    const held = client.publishes[0]!.messageId!;
    client.packets.length = 0;
    const seen = new Set<number>();
    for (let sent = 0; sent < 66_000; sent += 500) {
      sendAgain(fixture, client, 't');
      await settle();
      for (const { messageId } of client.publishes) {
        seen.add(messageId!);
        client.session.puback(messageId!);
      }
      client.packets.length = 0;
    }
    expect(client.session.inflightCount).toBe(1);
    expect(seen.has(held)).toBe(false);
    expect(seen.has(0)).toBe(false);
    expect(seen.size).toBe(65_534);
  });

  it('stay in use until PUBCOMP', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('c', '#', { qos: 2 });
    fixture.publish('t', 't', 'x', { qos: 2 });
    await settle();
    const packetId = client.publishes[0]!.messageId!;
    const { session } = client;
    session.puback(packetId + 1);
    session.pubcomp(packetId + 1);
    expect(session.inflightCount).toBe(1);
    session.pubrec(packetId, 0);
    expect(session.inflightCount).toBe(1);
    session.pubcomp(packetId);
    // A duplicate PUBCOMP is ignored.
    session.pubcomp(packetId);
    expect(session.inflightCount).toBe(0);
  });

  it('are released by a PUBREC with an error code', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('c', '#', { qos: 2 });
    fixture.publish('t', 't', 'x', { qos: 2 });
    await settle();
    client.session.pubrec(client.publishes[0]!.messageId!, 0x97);
    await settle();
    expect(client.session.inflightCount).toBe(0);
    expect(client.packets.some(({ cmd }) => cmd === 'pubrel')).toBe(false);
  });

  it.each([
    ['PUBACK', 2],
    ['PUBREC', 1],
    ['PUBCOMP', 1],
    ['PUBCOMP', 2],
  ] as const)('reject an unexpected %s at QoS %i', async (kind, qos) => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('c', '#', { qos: 2 });
    fixture.publish('t', 't', 'x', { qos });
    await settle();
    const packetId = client.publishes[0]!.messageId!;
    const acknowledge = {
      PUBACK: () => client.session.puback(packetId),
      PUBREC: () => client.session.pubrec(packetId, 0),
      PUBCOMP: () => client.session.pubcomp(packetId),
    };
    expect(acknowledge[kind]).toThrow(kind);
  });

  it('get 0x92 in PUBREL and PUBCOMP if unknown', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    client.acknowledges = false;
    client.session.pubrec(77, 0);
    client.session.pubrel(78);
    await settle();
    expect(client.packets).toMatchObject([
      { cmd: 'pubrel', messageId: 77, reasonCode: 0x92 },
      { cmd: 'pubcomp', messageId: 78, reasonCode: 0x92 },
    ]);
  });
});
