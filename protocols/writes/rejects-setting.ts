// A rejects topic gets the invalid messages of all writers, so the user who names it needs the rights for that copy.
import type { Hub, Principal, Topics, TopicView } from '../port/index.ts';

export const REJECTS_TOPIC_CONFIG = 'polylog.schema.rejects.topic';

/** Returns why the principal may not give the topic these configs. Audits a denial. */
export function checkRejectsSetting(
  { access, topics }: Hub,
  principal: Principal,
  topic: string,
  configs: readonly { readonly name: string; readonly value: string | null }[],
): string | undefined {
  const target = configs.findLast(({ name }) => name === REJECTS_TOPIC_CONFIG)?.value?.trim();
  if (!target || target === topics.get(topic)?.config.validation?.rejectsTopic) return undefined;
  for (const [operation, name] of [
    ['read', topic],
    ['write', target],
  ] as const) {
    if (access.allows(principal, operation, 'topic', name)) continue;
    access.denied(principal, operation, 'topic', name);
    return `${principal.name} needs ${operation} on topic "${name}" to set ${REJECTS_TOPIC_CONFIG}`;
  }
  return undefined;
}

/** Returns an error message if the topic names itself. */
export function checkOwnRejects(
  topic: string,
  config: Readonly<Record<string, unknown>>,
): string | undefined {
  if (String(config[REJECTS_TOPIC_CONFIG] ?? '').trim() !== topic) return undefined;
  return `topic "${topic}" cannot be its own rejects topic; name another one in ${REJECTS_TOPIC_CONFIG}`;
}

/** The name of the topic's rejects topic, if that is validated too, and therefore takes no copies. */
export function unusableRejectsTopic(topics: Pick<Topics, 'get'>, { config }: TopicView): string | undefined {
  const name = config.validation?.rejectsTopic;
  return name !== undefined && topics.get(name)?.config.validation ? name : undefined;
}
