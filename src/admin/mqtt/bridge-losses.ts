import type { LossCounts } from '../../../protocols/port/index.ts';
import { countExpired } from '../../../protocols/records/losses.ts';

/** Describes each cause of a bridge's losses except `space`, which is a problem of its own. */
export function describeLosses(losses: LossCounts): string[] {
  const { space = 0, unknown = 0, uncertain = 0 } = losses;
  const causes: readonly (readonly [count: number | undefined, cause: string])[] = [
    [losses.offline, 'at QoS 0 during outages, which store_and_forward = true would queue'],
    [losses.congested, 'at QoS 0 while the link was too slow'],
    [losses.refused, 'refused'],
    [losses.unmatched, 'excluded by a change of the filters'],
    [countExpired(losses), 'lost to retention or a limit'],
    [losses.topicDeleted, 'in deleted topics'],
  ];
  const texts = causes.flatMap(([count, cause]) => (count ? `${count} ${cause}` : []));
  if (uncertain > 0) texts.push(`up to ${uncertain} at QoS 0 may have been lost in a crash`);
  return unknown > 0 && space === 0 ? [...texts, 'an unknown number in deleted records'] : texts;
}
