// Decodes random valid packets encoded by mqtt-packet. PUBLISH is covered in publish-packet.test.ts.
import * as fc from 'fast-check';
import type { Packet, UserProperties } from 'mqtt-packet';
import mqttPacket from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import { readAcknowledgement } from '../../../../../protocols/mqtt/wire/packets/acknowledgement.ts';
import { readAuth } from '../../../../../protocols/mqtt/wire/packets/auth.ts';
import { readConnect } from '../../../../../protocols/mqtt/wire/packets/connect.ts';
import { readDisconnect } from '../../../../../protocols/mqtt/wire/packets/disconnect.ts';
import { FRAME, findFrame, hasValidFlags } from '../../../../../protocols/mqtt/wire/packets/framing.ts';
import type { Version } from '../../../../../protocols/mqtt/wire/packets/publish.ts';
import { readSubscribe } from '../../../../../protocols/mqtt/wire/packets/subscribe.ts';
import { readUnsubscribe } from '../../../../../protocols/mqtt/wire/packets/unsubscribe.ts';

/** Decodes the packet from the middle of a larger buffer. */
function readFrom<Result>(
  packet: Packet,
  protocolVersion: Version,
  read: (bytes: Buffer, start: number, end: number, type: number) => Result,
): Result {
  const written = mqttPacket.generate(packet, { protocolVersion });
  const bytes = Buffer.concat([Buffer.from([0xff]), written, Buffer.from([0xff, 0xff])]);
  const bounds = { bodyStart: 0, bodyEnd: 0 };
  expect(findFrame(bytes, 1, bytes.length, 1 << 20, bounds)).toBe(FRAME.COMPLETE);
  expect(bounds.bodyEnd).toBe(1 + written.length);
  expect(hasValidFlags(bytes[1]!, protocolVersion)).toBe(true);
  return read(bytes, bounds.bodyStart, bounds.bodyEnd, bytes[1]! >> 4);
}

const versions = fc.constantFrom<4 | 5>(4, 5);
const packetIds = fc.integer({ min: 1, max: 65_535 });
const uint32s = fc.nat(0xffff_ffff);
const binaries = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const hasControls = (text: string) => [...text].some((character) => /\p{Cc}/u.test(character));
const names = fc.string({ unit: 'binary', minLength: 1, maxLength: 30 }).filter((text) => !hasControls(text));
const topics = names.filter((text) => !/[+#]/.test(text));
const filters = fc
  .array(fc.constantFrom('', '+', 'a', 'größe', '$', ' '), { minLength: 1, maxLength: 6 })
  .map((levels) => levels.join('/'))
  .filter((filter) => filter !== '');
/** Non-empty, because mqtt-packet omits empty strings. */
const texts = fc
  .string({ unit: 'binary', minLength: 1, maxLength: 12 })
  .filter((text) => !text.includes('\0'));
const userProperties: fc.Arbitrary<UserProperties> = fc.dictionary(
  texts.filter((text) => text !== '__proto__'),
  texts,
  { minKeys: 1, maxKeys: 3 },
);
const optional = { requiredKeys: [] };

/** mqtt-packet rejects keys with undefined values. */
const omitUndefined = <Value extends object>(value: Value): Value =>
  Object.fromEntries(Object.entries(value).filter(([, field]) => field !== undefined)) as Value;

const wills = fc.record({
  topic: topics,
  payload: binaries,
  qos: fc.constantFrom<0 | 1 | 2>(0, 1, 2),
  retain: fc.boolean(),
  properties: fc.record(
    { willDelayInterval: uint32s, messageExpiryInterval: uint32s, contentType: texts, userProperties },
    optional,
  ),
});

describe('decodes packets encoded by mqtt-packet', () => {
  it('CONNECT', async () => {
    const connects = fc.record({
      protocolVersion: versions,
      clean: fc.boolean(),
      keepalive: fc.nat(65_535),
      clientId: names,
      username: fc.option(names, { nil: undefined }),
      password: fc.option(binaries, { nil: undefined }),
      will: fc.option(wills, { nil: undefined }),
      properties: fc.record(
        {
          sessionExpiryInterval: uint32s,
          receiveMaximum: packetIds,
          maximumPacketSize: fc.integer({ min: 1, max: 0xffff_ffff }),
          topicAliasMaximum: fc.nat(65_535),
          requestResponseInformation: fc.boolean(),
          requestProblemInformation: fc.boolean(),
          authenticationMethod: texts,
          userProperties,
        },
        optional,
      ),
    });
    await fc.assert(
      fc.property(connects, ({ protocolVersion, will, username, password, properties, ...rest }) => {
        // mqtt-packet cannot encode a password without a user name, although MQTT 5 allows it (section 3.1.2.9).
        const withPassword = username === undefined ? undefined : password;
        const packet = omitUndefined({
          cmd: 'connect' as const,
          protocolId: 'MQTT' as const,
          protocolVersion,
          ...rest,
          username,
          password: withPassword,
          will: will && { ...will, properties: omitUndefined(will.properties) },
          properties: omitUndefined(properties),
        });
        const progress = { version: undefined, packetBytesMax: 0 };
        const read = readFrom(packet as Packet, protocolVersion, (bytes, start, end) =>
          readConnect(bytes, start, end, progress),
        );
        const sentProperties = protocolVersion === 5 ? properties : {};
        expect(read).toMatchObject({
          version: protocolVersion,
          clean: rest.clean,
          keepAliveSeconds: rest.keepalive,
          clientId: rest.clientId,
          userName: username,
          password: withPassword,
          sessionExpirySeconds: sentProperties.sessionExpiryInterval ?? 0,
          receiveMaximum: sentProperties.receiveMaximum ?? 65_535,
          packetBytesMax: sentProperties.maximumPacketSize ?? Number.MAX_SAFE_INTEGER,
          topicAliasMaximum: sentProperties.topicAliasMaximum ?? 0,
          wantsProblemInformation: sentProperties.requestProblemInformation,
          wantsResponseInformation: sentProperties.requestResponseInformation ?? false,
          authenticationMethod: sentProperties.authenticationMethod,
        });
        expect(read.will === undefined).toBe(will === undefined);
        if (will === undefined) return;
        const { properties: willProperties, ...plain } = will;
        expect(read.will).toMatchObject(plain);
        const { willDelayInterval = -1, messageExpiryInterval = -1 } =
          protocolVersion === 5 ? willProperties : {};
        expect(read.will?.properties).toMatchObject({
          willDelaySeconds: willDelayInterval,
          expirySeconds: messageExpiryInterval,
        });
      }),
      { numRuns: 150 },
    );
  });

  it('SUBSCRIBE', async () => {
    const requests = fc.record({
      topic: filters,
      qos: fc.constantFrom<0 | 1 | 2>(0, 1, 2),
      nl: fc.boolean(),
      rap: fc.boolean(),
      rh: fc.constantFrom<0 | 1 | 2>(0, 1, 2),
    });
    const identifiers = fc.option(fc.integer({ min: 1, max: 268_435_455 }), { nil: undefined });
    await fc.assert(
      fc.property(
        versions,
        packetIds,
        fc.array(requests, { minLength: 1, maxLength: 5 }),
        identifiers,
        (version, messageId, subscriptions, subscriptionIdentifier) => {
          const properties = omitUndefined({ subscriptionIdentifier });
          const packet = { cmd: 'subscribe', messageId, subscriptions, properties } as Packet;
          const read = readFrom(packet, version, (bytes, start, end) =>
            readSubscribe(bytes, start, end, version),
          );
          expect(read).toMatchObject({
            packetId: messageId,
            identifier: version === 5 ? (subscriptionIdentifier ?? 0) : 0,
            requests: subscriptions.map(({ topic, qos, nl, rap, rh }) =>
              version === 5
                ? { filter: topic, qos, noLocal: nl, retainAsPublished: rap, retainHandling: rh }
                : { filter: topic, qos, noLocal: false, retainAsPublished: false, retainHandling: 0 },
            ),
          });
        },
      ),
      { numRuns: 150 },
    );
  });

  it('UNSUBSCRIBE', async () => {
    const lists = fc.array(filters, { minLength: 1, maxLength: 5 });
    await fc.assert(
      fc.property(
        versions,
        packetIds,
        lists,
        userProperties,
        (version, messageId, unsubscriptions, pairs) => {
          const properties = { userProperties: pairs };
          const read = readFrom(
            { cmd: 'unsubscribe', messageId, unsubscriptions, properties },
            version,
            (bytes, start, end) => readUnsubscribe(bytes, start, end, version),
          );
          expect(read).toEqual({ packetId: messageId, filters: unsubscriptions });
        },
      ),
      { numRuns: 100 },
    );
  });

  it('PUBACK, PUBREC, PUBREL and PUBCOMP', async () => {
    const publishes = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99];
    const kinds = fc.oneof(
      fc.record({ cmd: fc.constantFrom('puback', 'pubrec'), reasonCode: fc.constantFrom(...publishes) }),
      fc.record({ cmd: fc.constantFrom('pubrel', 'pubcomp'), reasonCode: fc.constantFrom(0x00, 0x92) }),
    );
    const properties = fc.record({ reasonString: texts, userProperties }, optional);
    await fc.assert(
      fc.property(versions, packetIds, kinds, properties, (version, messageId, kind, sentProperties) => {
        const packet = { ...kind, messageId, properties: omitUndefined(sentProperties) } as Packet;
        const fields = { packetId: 0, reasonCode: -1 };
        readFrom(packet, version, (bytes, start, end, type) =>
          readAcknowledgement(fields, type, bytes, start, end, version),
        );
        expect(fields).toEqual({ packetId: messageId, reasonCode: version === 5 ? kind.reasonCode : 0 });
      }),
      { numRuns: 150 },
    );
  });

  it('DISCONNECT', async () => {
    const codes = [0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97, 0x98, 0x99];
    const sentProperties = fc.record(
      { sessionExpiryInterval: uint32s, reasonString: texts, userProperties },
      optional,
    );
    await fc.assert(
      fc.property(fc.constantFrom(...codes), sentProperties, (reasonCode, properties) => {
        const packet = { cmd: 'disconnect', reasonCode, properties: omitUndefined(properties) } as Packet;
        const read = readFrom(packet, 5, (bytes, start, end) => readDisconnect(bytes, start, end, 5));
        expect(read).toEqual({ reasonCode, sessionExpirySeconds: properties.sessionExpiryInterval });
      }),
      { numRuns: 100 },
    );
  });

  it('AUTH', async () => {
    const sentProperties = fc.record(
      { authenticationMethod: texts, authenticationData: binaries, reasonString: texts, userProperties },
      { requiredKeys: ['authenticationMethod'] },
    );
    await fc.assert(
      fc.property(fc.constantFrom(0x18, 0x19), sentProperties, (reasonCode, properties) => {
        const packet = { cmd: 'auth', reasonCode, properties: omitUndefined(properties) } as Packet;
        expect(readFrom(packet, 5, (bytes, start, end) => readAuth(bytes, start, end).reasonCode)).toBe(
          reasonCode,
        );
      }),
      { numRuns: 100 },
    );
  });
});
