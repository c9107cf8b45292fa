// A receiver may close the connection over a control character or a noncharacter in any string (section 1.5.4), and
// Mosquitto does. Resending such a message would block the bridge forever.
import { PROPERTY } from '../wire/packets/properties.ts';
import { type Property, textProperty, textsOf } from './message.ts';

const DISALLOWED_CHARACTERS = /[\p{Control}\p{Noncharacter_Code_Point}]/gu;

export function isPortableTopic(topic: string): boolean {
  return topic !== '' && topic.search(DISALLOWED_CHARACTERS) < 0;
}

/** A space is never longer than the character that it replaces, so the string stays within its length limit. */
const toPortableText = (text: string): string => text.replace(DISALLOWED_CHARACTERS, ' ');

/** Replaces disallowed characters in text, and omits a response topic that is not portable. */
export function toPortableProperties(properties: readonly Property[]): Property[] {
  return properties.flatMap((property) => {
    const { id } = property;
    if (id === PROPERTY.RESPONSE_TOPIC) return textsOf(property).every(isPortableTopic) ? property : [];
    if (id !== PROPERTY.CONTENT_TYPE && id !== PROPERTY.USER_PROPERTY) return property;
    const texts = textsOf(property);
    const isPortable = texts.every((text) => text.search(DISALLOWED_CHARACTERS) < 0);
    return isPortable ? property : textProperty(id, texts.map(toPortableText));
  });
}
