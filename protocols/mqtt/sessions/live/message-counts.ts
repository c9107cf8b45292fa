// The time of a client's last message, and its messages of about the last minute.
//
// Every field is a small integer, because V8 would give any other number a heap object for each client.

/** Seconds from this time fit into 32 bits until 2088. */
const EPOCH_MS = Date.UTC(2020, 0, 1);

export interface MessageCounts {
  /** 0 if there is none. */
  lastMessageSecond: number;
  /** The messages in the clock minute of the last one, and in the minute before. */
  minuteMessages: number;
  previousMinuteMessages: number;
}

export const NO_MESSAGES: Readonly<MessageCounts> = {
  lastMessageSecond: 0,
  minuteMessages: 0,
  previousMinuteMessages: 0,
};

export function secondOf(timeMs: number): number {
  return ((timeMs - EPOCH_MS) / 1000) | 0;
}

/** Adds messages that are later than the counted ones. */
export function addMessages(
  counts: MessageCounts,
  lastSecond: number,
  count: number,
  previousCount = 0,
): void {
  if (lastSecond === 0) return;
  const minutes = ((lastSecond / 60) | 0) - ((counts.lastMessageSecond / 60) | 0);
  if (minutes !== 0) {
    counts.previousMinuteMessages = minutes === 1 ? counts.minuteMessages : 0;
    counts.minuteMessages = 0;
  }
  counts.lastMessageSecond = lastSecond;
  counts.minuteMessages += count;
  counts.previousMinuteMessages += previousCount;
}

/** Returns a new object with only the fields of {@link MessageCounts}. */
export function sumOfMessages(earlier: MessageCounts, later: MessageCounts = NO_MESSAGES): MessageCounts {
  const sum = { ...NO_MESSAGES };
  for (const each of [earlier, later])
    addMessages(sum, each.lastMessageSecond, each.minuteMessages, each.previousMinuteMessages);
  return sum;
}

export function lastMessageMs({ lastMessageSecond }: MessageCounts): number | undefined {
  return lastMessageSecond === 0 ? undefined : EPOCH_MS + lastMessageSecond * 1000;
}

/** Assumes that the messages of the previous clock minute were spread evenly. */
export function recentMessages(counts: MessageCounts, nowMs: number): number {
  const second = Math.max(secondOf(nowMs), counts.lastMessageSecond);
  if (second - counts.lastMessageSecond >= 60) return 0;
  const now = sumOfMessages(counts, { ...NO_MESSAGES, lastMessageSecond: second });
  return now.minuteMessages + Math.ceil(now.previousMinuteMessages * (1 - (second % 60) / 60));
}
