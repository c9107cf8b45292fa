// A validated topic takes no copies of invalid messages, so it cannot be a rejects topic.
import type { Logger, Topics, TopicView } from '../../../protocols/port/index.ts';
import { REJECTS_TOPIC_CONFIG, unusableRejectsTopic } from '../../../protocols/writes/rejects-setting.ts';
import type { ConfigValues } from './configs.ts';

interface Proposal {
  readonly name: string;
  readonly overrides: ConfigValues;
  readonly isValidated: boolean;
}

/** Returns an error message if a change makes a rejects topic a validated one. A topic that is so already may stay so. */
export function checkRejectsChange(
  topics: Pick<Topics, 'get' | 'list'>,
  { name, overrides, isValidated }: Proposal,
  previousOverrides: ConfigValues,
): string | undefined {
  const target = overrides[REJECTS_TOPIC_CONFIG]?.trim();
  if (
    target &&
    target !== previousOverrides[REJECTS_TOPIC_CONFIG]?.trim() &&
    topics.get(target)?.config.validation
  )
    return `topic "${target}" is validated, so it cannot keep invalid messages; name another one in ${REJECTS_TOPIC_CONFIG}`;
  const namesIt = ({ config }: TopicView) => config.validation?.rejectsTopic === name;
  if (isValidated && !topics.get(name)?.config.validation && topics.list().some(namesIt))
    return `topic "${name}" keeps the invalid messages of another topic, so it cannot be validated; change ${REJECTS_TOPIC_CONFIG} there first`;
  return undefined;
}

/** Logs the rejects topics that the configuration file or an earlier release has made unusable, each once per run. */
export function warnAboutRejectsTopics(topics: Pick<Topics, 'get' | 'list' | 'onChange'>, log: Logger): void {
  const reported = new Set<string>();
  const check = (candidates: readonly TopicView[]): void => {
    for (const topic of candidates) {
      const rejectsTopic = unusableRejectsTopic(topics, topic);
      if (rejectsTopic === undefined || reported.has(rejectsTopic)) continue;
      reported.add(rejectsTopic);
      log.warn('rejects-topic-validated', { topic: topic.name, rejectsTopic });
    }
  };
  check(topics.list());
  topics.onChange(({ topic }) => topic.config.validation && check(topics.list()));
}
