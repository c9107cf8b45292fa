// The index keeps a long topic in an abridged form. If a filter matches the topic, its own abridged form matches that one.

export const WHOLE_TOPIC_BYTES_MAX = 1024;
/** Abridged forms are stored, so these values must not change. */
const LEVELS_MAX = 12;
const LEVEL_BYTES_MAX = 64;
/** No MQTT topic has this character, so an abridged filter matches no whole topic. */
const OMITTED = '\0';

/** Takes and returns a topic or a filter in Latin-1 form. */
export function abridge(text: string): string {
  return text
    .split('/', LEVELS_MAX + 1)
    .map((level, depth) => {
      if (depth === LEVELS_MAX) return level === '#' ? level : OMITTED;
      return level.length > LEVEL_BYTES_MAX ? level.slice(0, LEVEL_BYTES_MAX) + OMITTED : level;
    })
    .join('/');
}
