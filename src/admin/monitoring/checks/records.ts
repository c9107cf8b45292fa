// Checks of the records that clients write: schemas, keys, headers and delays.

import { ATTRIBUTE } from '../../../../protocols/mapping/attribute-names.ts';
import { mappingOf } from '../../../../protocols/mapping/hub-mapping.ts';
import { keyAdvice } from '../../../../protocols/mapping/unmatched-keys.ts';
import { ignoredHeadersOf } from '../../../../protocols/writes/header-checks.ts';
import { REJECTS_TOPIC_CONFIG, unusableRejectsTopic } from '../../../../protocols/writes/rejects-setting.ts';
import { validatedTopics } from '../../topics/validation-routes.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

/** How long a record that the delay queue has dropped is reported. */
const RECENT_DROP_MS = 15 * 60_000;
/** A missing command is often noticed late. A change of the rules ends the problem at once. */
const UNMATCHED_KEY_MS = 60 * 60_000;
export const IGNORED_HEADER_MS = 60 * 60_000;

export function* schemaRegistry({ target: { hub } }: CheckContext): Generator<Problem> {
  const link = pageLink('schemas');
  for (const { kind, message } of hub.schemas.problems()) {
    if (kind === 'failing')
      yield error(
        'schema-registry-failing',
        `the schema registry failed in the last minute: ${message}`,
        link,
      );
    else if (kind === 'full')
      yield warning('schema-registry-full', `the schema registry refused a change: ${message}`, link);
    else if (kind === 'births-failing')
      yield error(
        'sparkplug-births-failing',
        `Sparkplug births cannot be stored, which delays retention; ${message}`,
        pageLink('topics'),
      );
    else
      yield warning('sparkplug-births-lost', `Sparkplug births were dropped: ${message}`, pageLink('topics'));
  }
}

export function* invalidValues({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  for (const topic of validatedTopics(hub, principal)) {
    const link = pageLink('topics', { topic: topic.name });
    const rejectsTopic = unusableRejectsTopic(hub.topics, topic);
    if (rejectsTopic !== undefined)
      yield warning(
        'rejects-topic-validated',
        `topic "${topic.name}" keeps no invalid messages, because its rejects topic "${rejectsTopic}" is validated too. Name another one in ${REJECTS_TOPIC_CONFIG}`,
        link,
      );
    const { invalid, lastFailure, notKept, lastNotKept } = hub.validation.status(topic);
    if (lastFailure === null || lastFailure.atMs < hub.clock.now() - RECENT_DROP_MS) continue;
    const lost =
      lastNotKept === null ? '' : `. Its rejects topic lacks ${notKept} of them: ${lastNotKept.reason}`;
    const message = `topic "${topic.name}" has refused values that do not match its schema: ${invalid}${lost}`;
    yield warning('schema-mismatch', message, link);
  }
}

export function* unmatchedKeys({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  for (const topic of hub.topics.list()) {
    const { name } = topic;
    const last = mappingOf(hub).unmatchedKeys.last(topic);
    if (last === undefined || last.atMs < hub.clock.now() - UNMATCHED_KEY_MS) continue;
    if (!hub.access.allows(principal, 'describe', 'topic', name)) continue;
    const shown = hub.access.allows(principal, 'read', 'topic', name)
      ? ` with the key ${JSON.stringify(last.key)}`
      : '';
    const message =
      `a record${last.key === undefined ? ' without a key' : shown} in topic "${name}" does not fit the rule "${last.rule.rule.match}", ` +
      `so its MQTT topic is "${name}"; ${keyAdvice(last.rule)}`;
    yield warning('mapping-key-unmatched', message, pageLink('mapping'));
  }
}

export function* invalidHeaders({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  const { access, clock, topics } = hub;
  for (const { name: topic } of topics.list()) {
    for (const [name, { value, form, atMs }] of ignoredHeadersOf(hub, topic)?.invalid ?? []) {
      if (atMs < clock.now() - IGNORED_HEADER_MS || !access.allows(principal, 'describe', 'topic', topic))
        continue;
      const shown = access.allows(principal, 'read', 'topic', topic) ? `=${JSON.stringify(value)}` : '';
      const effect = name === ATTRIBUTE.EXPIRY ? 'made it expire at once' : 'is ignored';
      const message = `the header ${name}${shown} of a record in topic "${topic}" ${effect}; it must be ${form}`;
      yield warning('header-invalid', message, pageLink('topics', { topic }));
    }
  }
}

export function* delayedMessages({ target: { hub } }: CheckContext): Generator<Problem> {
  const summary = hub.delays?.queue?.summary();
  if (summary === undefined) return;
  const link = pageLink('delayed');
  if (summary.overdueReason !== null)
    yield error('delayed-overdue', `delayed messages are overdue: ${summary.overdueReason}`, link);
  if (summary.lastDropAtMs !== null && summary.lastDropAtMs >= hub.clock.now() - RECENT_DROP_MS)
    yield warning(
      'delayed-dropped',
      `delayed messages were refused when due: ${summary.dropped} dropped`,
      link,
    );
}
