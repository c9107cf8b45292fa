// Derives the topic of a subject from its name.
import type { TopicView } from '../../../protocols/port/index.ts';

const TOPIC_SUBJECT = /^([A-Za-z0-9._-]+)-[^-/]+$/;
const FILE_NAME = /\.(proto|json|avsc)$/;
const KEY_OR_VALUE = /-(key|value)$/;

type Topics = { get(name: string): TopicView | undefined };

/**
 * The topics that a subject can belong to, longest name first. `<topic>-key` and `<topic>-value` have one. In
 * `<topic>-<record name>`, both parts can contain hyphens. Any other subject has none and is shared: a record name, or a
 * file that serializers register because a schema imports it.
 */
export function possibleTopics(subject: string): string[] {
  const longest = FILE_NAME.test(subject) ? undefined : TOPIC_SUBJECT.exec(subject)?.[1];
  if (longest === undefined) return [];
  const names = [longest];
  if (KEY_OR_VALUE.test(subject)) return names;
  for (let end = longest.lastIndexOf('-'); end > 0; end = longest.lastIndexOf('-', end - 1))
    names.push(longest.slice(0, end));
  return names;
}

/** Whether a subject is named after a file. Records never use such a schema directly, but through one that imports it. */
export function isFileSubject(subject: string): boolean {
  return FILE_NAME.test(subject) || subject.includes('/');
}

/** Whether `polylog.schema.subject.strategy=topic-record-name` accepts the subject's schemas for values of the topic. */
export function isValueSubject(subject: string, topic: string, topics: Topics): boolean {
  return !subject.endsWith('-key') && possibleTopics(subject).find((name) => topics.get(name)) === topic;
}
