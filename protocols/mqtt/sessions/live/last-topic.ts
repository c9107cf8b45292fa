// A session remembers the topic of its latest publish. A device that reports many sensors in turn would leave a new string
// in V8's old generation with each reading, so its topic is kept as the start of an earlier one and a shared ending.

/** A client that publishes again sooner replaces the string before it gets old. */
const PAUSE_MS_MIN = 50;
/** An ending can keep its whole topic in memory. */
const TOPIC_LENGTH_MAX = 256;
const ENDINGS_MAX = 1024;

/** A fleet's devices have the same sensors. */
const endings = new Map<string, string>();

class VaryingTopic {
  readonly earlier: string;
  sharedLength = 0;
  ending = '';

  constructor(earlier: string) {
    this.earlier = earlier;
  }

  toString(): string {
    return this.earlier.slice(0, this.sharedLength) + this.ending;
  }
}

/** `toString` returns the topic. */
export type LastTopic = string | VaryingTopic;

/**
 * Returns the value that replaces `previous`, which this may have changed.
 * @param pauseMs the time since the client's previous input
 */
export function rememberTopic(previous: LastTopic | undefined, topic: string, pauseMs: number): LastTopic {
  if (previous === undefined || pauseMs < PAUSE_MS_MIN || topic.length > TOPIC_LENGTH_MAX) return topic;
  if (previous === topic) return previous;
  const earlier = typeof previous === 'string' ? previous : previous.earlier;
  let sharedLength = 0;
  while (sharedLength < topic.length && topic.charCodeAt(sharedLength) === earlier.charCodeAt(sharedLength))
    sharedLength++;
  // Otherwise the ending would probably include the device's name, as that of a reading after a status does.
  if (2 * sharedLength < topic.length || earlier.length > TOPIC_LENGTH_MAX) return topic;
  const varying = typeof previous === 'string' ? new VaryingTopic(previous) : previous;
  const ending = topic.slice(sharedLength);
  if (endings.size === ENDINGS_MAX) endings.clear();
  varying.sharedLength = sharedLength;
  varying.ending = endings.getOrInsert(ending, ending);
  return varying;
}
