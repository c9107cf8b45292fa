// Known differences between the hub and the reference brokers.
import type { Difference } from './comparison.ts';

export interface Exception {
  readonly scenario: RegExp;
  readonly location: RegExp;
  /** Converts the peer's transcript into the one expected from the hub. */
  readonly translated?: (peer: string) => string;
  /** Patterns for both transcripts, used if `translated` is absent. */
  readonly peer?: RegExp;
  readonly hub?: RegExp;
  readonly reason: string;
}

const ANYTHING = /^/;
const NOTHING = /^nothing$/;

export function allows(exception: Exception, difference: Difference): boolean {
  const { scenario, location, translated, peer = ANYTHING, hub = ANYTHING } = exception;
  if (!scenario.test(difference.scenario) || !location.test(difference.location)) return false;
  if (translated !== undefined) return translated(difference.peer) === difference.hub;
  return peer.test(difference.peer) && hub.test(difference.hub);
}

/** Drops the first of two deliveries and renumbers the second. */
const dropFirstDelivery = (peer: string): string =>
  peer.replace(/^.*?( (?=\{"payload")|$)/, '').replace('"identifier":2', '"identifier":1') || 'nothing';

/** Removes duplicate payloads, or keeps the first two PUBREL packets. */
const withoutRepeats = (peer: string): string =>
  peer.startsWith('{"identifier"')
    ? peer.replace(/^(\{[^}]*\} \{[^}]*\}) .*$/, '$1')
    : peer
        .split(' ')
        .filter(
          (packet, index, all) => all.findIndex((other) => payloadOf(other) === payloadOf(packet)) === index,
        )
        .join(' ');

const payloadOf = (packet: string): string => /"payload":"[^"]*"/.exec(packet)?.[0] ?? packet;

export const MOSQUITTO: readonly Exception[] = [
  {
    scenario: /^5 /,
    location: / puback$/,
    translated: (peer) => peer.replaceAll('"reasonCode":16', '"reasonCode":0'),
    reason:
      'the hub does not send the optional reason code 0x10, "No matching subscribers" (section 3.4.2.1)',
  },
  {
    scenario: /^5 flow: (PUBREL|PUBREC) with an unknown identifier$/,
    location: /^a 1 (pubcomp|pubrel)$/,
    translated: (peer) => peer.replace('"reasonCode":0', '"reasonCode":146'),
    reason: 'an unknown packet identifier returns 0x92 (sections 3.6.2.1 and 3.7.2.1)',
  },
  {
    scenario: /^5 invalid filter: [^$]/,
    location: /^a 1 disconnect$/,
    translated: (peer) => peer.replace('129', '143'),
    reason: 'an invalid filter returns "Topic Filter invalid" (0x8F) rather than "Malformed Packet"',
  },
  {
    scenario: /^[45] invalid filter: \$share/,
    location: /^a 1 (suback|pingresp)$/,
    peer: /^(\{\}|\{"identifier":10,"granted":\[1\]\})$/,
    hub: NOTHING,
    reason: 'a `$share` filter without a share name or topic filter is rejected; mosquitto accepts it',
  },
  {
    scenario: /^[45] invalid filter: \$share/,
    location: /^a 1 (disconnect|end)$/,
    peer: NOTHING,
    hub: /^(end|\{"reasonCode":143\})$/,
    reason: 'a share name must be non-empty and followed by a filter [MQTT-4.8.2-1]',
  },
  {
    scenario: /retained: .*not for a shared subscription/,
    location: /^a 1 ~\/t$/,
    translated: dropFirstDelivery,
    reason: 'a shared subscription receives no retained messages (section 4.8.2)',
  },
  {
    scenario: /^5 no local: not with a shared subscription/,
    location: /^a 1 (suback|disconnect|end)$/,
    peer: /^(nothing|\{"identifier":10,"granted":\[1\]\})$/,
    hub: /^(nothing|end|\{"reasonCode":130\})$/,
    reason: 'No Local with a shared subscription is a protocol error [MQTT-3.8.3-4]',
  },
  {
    scenario: /^4 overlap: .*at different QoS/,
    location: /^a 1 (~\/t|pubrel)$/,
    peer: /^(nothing|\{"payload":"x","qos":0,"dup":false,"retain":false\})$/,
    hub: /^(\{"identifier":"server-assigned"\}|\{"payload":"x","qos":2,"dup":false,"retain":false,"identifier":1\})$/,
    reason:
      'in 3.1.1, overlapping subscriptions receive one copy at the highest QoS [MQTT-3.3.5-1]; mosquitto may use a lower QoS',
  },
  {
    scenario: /^5 overlap: /,
    location: /^\w+ 1 (~\/t|pubrel)$/,
    peer: /^(\{"payload":"x","qos":\d,[^ ]*\}\}?( |$)){2,}$|^(\{"identifier":"server-assigned"[^ ]*( |$)){2,}$/,
    hub: /^\{"payload":"x","qos":2,"dup":false,"retain":false,"identifier":1[^ ]*\}$|^\{"identifier":"server-assigned"[^ ]*\}$/,
    reason:
      'in MQTT 5, overlapping subscriptions receive one copy at the highest QoS with all identifiers [MQTT-3.3.4-2]; mosquitto sends one per filter',
  },
  {
    scenario: /^5 (.*taken over|takeover: )/,
    location: /^\w+ \d disconnect$/,
    peer: NOTHING,
    hub: /^\{"reasonCode":142\}$/,
    reason: 'a session takeover sends DISCONNECT 0x8E to the old connection [MQTT-3.1.4-3]',
  },
  {
    scenario:
      /^5 (will: .*breaks the protocol|bad: (AUTH without a method|a property twice)|limits: Receive Maximum of 0)$/,
    location: / (disconnect|connack)$/,
    peer: NOTHING,
    hub: /^\{("code"|"reasonCode"):(129|130)[,}]/,
    reason:
      'protocol errors are reported with a reason code; mosquitto only closes the connection (section 4.13)',
  },
  {
    scenario: /^5 bad: a payload format of 2$/,
    location: /^a 1 (disconnect|end)$/,
    peer: NOTHING,
    hub: /^(end|\{"reasonCode":130\})$/,
    reason:
      'a Payload Format Indicator other than 0 or 1 is a protocol error (section 2.2.2.2); mosquitto accepts it',
  },
  {
    scenario: /^5 bad: (Retain Handling 3|a Subscription Identifier of 0)$/,
    location: /^a 1 disconnect$/,
    translated: (peer) => peer.replace('129', '130'),
    reason:
      'Retain Handling 3 and Subscription Identifier 0 are protocol errors (0x82); mosquitto reports a malformed packet (sections 3.8.3.1 and 3.8.2.1.2)',
  },
  {
    scenario: /^4 bad: (SUBACK|UNSUBACK|PINGRESP|PINGREQ with|PUBACK with flags)/,
    location: /^a 1 (end|pingresp)$/,
    peer: /^(nothing|\{\})$/,
    hub: /^(nothing|end)$/,
    reason:
      'a server-only packet, invalid flags or an unexpected body closes the connection [MQTT-2.2.2-2] [MQTT-4.8.0-1]',
  },
  {
    scenario: /^5 limits: Receive Maximum of 2/,
    location: /^a 1 ~\/t$/,
    translated: (peer) => peer.replace(/ \{"payload":"zero","qos":0,.*\}$/, ''),
    reason: 'QoS 0 messages also wait while the send quota is zero (section 4.9)',
  },
];

/** Cases in which aedes deviates from MQTT 3.1.1 or lacks a feature. */
export const AEDES: readonly Exception[] = [
  {
    scenario: /flow: (DUP of the publisher|a QoS 2 publish sent twice)/,
    location: /^a 1 (~\/t|pubrel)$/,
    translated: (peer) => withoutRepeats(peer).replace('"dup":true', '"dup":false'),
    reason:
      "propagates the publisher's DUP flag [MQTT-3.3.1-3] and sometimes delivers a QoS 2 message twice [MQTT-4.3.3-2]",
  },
  {
    scenario: /(flow: many in a row|retained: at QoS 2|qos: published at 2, subscribed at 1|mixed)/,
    location: / ~\/[^ ]*$/,
    translated: (peer) => peer.replaceAll('"qos":2', '"qos":1'),
    reason: 'does not downgrade to the QoS of the subscription [MQTT-3.8.4-6]',
  },
  {
    scenario: /(flow: many in a row|retained: at QoS 2|qos: published at 2, subscribed at 1|mixed)/,
    location: / pubrel$/,
    peer: /^(\{"identifier":"server-assigned"\}( |$))+$/,
    hub: NOTHING,
    reason: 'sends PUBREL for messages that it should have downgraded from QoS 2',
  },
  {
    scenario: /session: (Session Present|a QoS 2 publish completes)/,
    location: / connack$/,
    translated: (peer) => peer.replace('"sessionPresent":false', '"sessionPresent":true'),
    reason: 'clears Session Present if the session has no subscriptions [MQTT-3.2.2-2]',
  },
  {
    scenario: /session: unacknowledged/,
    location: /^a 2 ~\/t$/,
    translated: (peer) => peer.replace(/("payload":"(?:one|two)","qos":\d,"dup":)false/g, '$1true'),
    reason: 'redelivers without DUP [MQTT-3.3.1-1]',
  },
  {
    scenario: /session: PUBREL is resent/,
    location: /^a (1 end|1 pubrel|2 ~\/t)$/,
    reason: 'does not recognise the PUBREC and resends the message [MQTT-4.4.0-1]',
  },
  {
    scenario: /session: retained messages queued/,
    location: /^a 2 ~\/t$/,
    translated: (peer) => peer.replace('"retain":true', '"retain":false'),
    reason: 'sets RETAIN on messages queued for an existing subscription [MQTT-3.3.1-9]',
  },
  {
    scenario: /( shared: |retained: .*not for a shared|to the members of a group)/,
    location: / ~\/[^ ]*$/,
    peer: NOTHING,
    hub: /^\{"payload":/,
    reason: 'has no shared subscriptions, which are not part of 3.1.1',
  },
  {
    scenario: /invalid filter: \$share/,
    location: /^a 1 (suback|pingresp|end)$/,
    peer: /^(nothing|\{\}|\{"identifier":10,"granted":\[1\]\})$/,
    hub: /^(nothing|end)$/,
    reason: 'treats an incomplete $share filter as an ordinary filter',
  },
  {
    scenario:
      /bad: (PINGREQ with a body|PUBLISH with identifier 0|PUBLISH to a topic (that|with U)|PUBACK without|SUBSCRIBE with identifier 0|UNSUBSCRIBE without filters|a will at QoS 3|a password without)/,
    location: /^a 1 (connack|puback|suback|unsuback|pingresp|end)$/,
    peer: /^(nothing|\{.*\})$/,
    hub: /^(nothing|end)$/,
    reason: 'keeps the connection open after a malformed packet [MQTT-4.8.0-1]',
  },
  {
    scenario: /bad: an unsupported version/,
    location: /^a 1 connack$/,
    peer: NOTHING,
    hub: /^\{"code":1,/,
    reason: 'ends the connection without CONNACK 0x01 [MQTT-3.1.2-2]',
  },
];
