// Checks the names that users type.
import { illegalTopicName } from '../../config/definitions/topic-names.ts';

/** A space that was pasted with a name is invisible, and the name then matches nothing. */
export function checkTrimmed(text: string): void {
  if (text !== text.trim()) throw new Error(`"${text}" starts or ends with a space. Remove it.`);
}

export function checkKafkaTopic(text: string): void {
  checkTrimmed(text);
  const problem = illegalTopicName(text);
  if (problem !== undefined) throw new Error(problem);
}
