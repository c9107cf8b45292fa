// A receiver may close the connection over a control character or a noncharacter in any string (section 1.5.4), and
// Mosquitto does. Resending such a message would block the bridge forever.
import type { IPublishPacket } from 'mqtt-packet';

type Properties = NonNullable<IPublishPacket['properties']>;

const DISALLOWED_CHARACTERS = /[\p{Control}\p{Noncharacter_Code_Point}]/gu;

export function isPortableTopic(topic: string): boolean {
  return topic !== '' && topic.search(DISALLOWED_CHARACTERS) < 0;
}

/** A space is never longer than the character that it replaces, so the string stays within its length limit. */
const toPortableText = (text: string): string => text.replace(DISALLOWED_CHARACTERS, ' ');

/** Replaces disallowed characters in text, and omits a response topic that is not portable. */
export function toPortableProperties(properties: Properties): Properties {
  const { contentType, responseTopic, userProperties = {}, ...others } = properties;
  const valuesByName: Record<string, string[]> = Object.create(null);
  for (const [name, values] of Object.entries(userProperties)) {
    const portableName = toPortableText(name);
    valuesByName[portableName] = (valuesByName[portableName] ?? []).concat(values).map(toPortableText);
  }
  return {
    ...others,
    ...(contentType !== undefined && { contentType: toPortableText(contentType) }),
    ...(responseTopic !== undefined && isPortableTopic(responseTopic) && { responseTopic }),
    userProperties: valuesByName,
  };
}
