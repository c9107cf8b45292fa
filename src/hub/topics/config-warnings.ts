// Warns about topic configs that are accepted for compatibility with Kafka but have no effect.
import type { Logger, Topics } from '../../../protocols/port/index.ts';
import { isWithoutEffect } from './configs.ts';

/** Logs each config name once per run, for the first topic that is created or changed with it. */
export function warnAboutConfigsWithoutEffect(
  topics: Pick<Topics, 'onChange' | 'describeConfig'>,
  log: Logger,
): void {
  const reported = new Set<string>();
  topics.onChange(({ topic }) => {
    for (const { name, value } of topics.describeConfig(topic.name) ?? []) {
      if (reported.has(name) || !isWithoutEffect(name, value, topic.config.minInsyncReplicas)) continue;
      reported.add(name);
      log.warn('topic-config-without-effect', { topic: topic.name, config: name, value });
    }
  });
}
