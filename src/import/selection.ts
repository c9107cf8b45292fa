// Selects the topics to import, and finds out whether Kafka may hide some of them from the login.
import { randomUUID } from 'node:crypto';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import type { Acl } from '../../protocols/kafka/security/acls.ts';
import { illegalTopicName, isReservedTopicName } from '../config/definitions/topic-names.ts';
import { ImportError } from './errors.ts';
import { METADATA } from './requests.ts';
import type { KafkaSource } from './source.ts';

const TOPIC_RESOURCE = 2;
const PREFIXED = 4;
const PROBES_PER_REQUEST = 500;

/** A name becomes a directory, so an illegal one must never be selected. */
const isImportable = (name: string): boolean =>
  illegalTopicName(name) === undefined && !isReservedTopicName(name);

const expressionOf = (pattern: string): RegExp =>
  new RegExp(`^${pattern.replace(/[^\w*]/g, '\\$&').replace(/\*+/g, '.*')}$`);

/** @param patterns topic names in which `*` matches any text; undefined selects all topics */
export function selectorOf(
  names: readonly string[],
  patterns: readonly string[] | undefined,
): (name: string) => boolean {
  if (patterns === undefined) return isImportable;
  const expressions = patterns.map((pattern) => {
    const expression = expressionOf(pattern);
    if (names.some((name) => expression.test(name) && isImportable(name))) return expression;
    throw new ImportError(
      'failed',
      `"${pattern}" matches no topic that the login may describe and that can be imported. To list the topics, use --dry-run --topics '*'.`,
    );
  });
  return (name) => isImportable(name) && expressions.some((expression) => expression.test(name));
}

/**
 * Kafka omits forbidden topics from its list, but refuses a forbidden name whether or not the topic exists. One name
 * for each ACL and one that no ACL names therefore cover every decision, whatever the login's principal is.
 * @param acls undefined if the login may not read them
 */
export async function mayHideTopics(
  source: KafkaSource,
  acls: readonly Acl[] | undefined,
  patterns: readonly string[] = ['*'],
): Promise<boolean> {
  const wildcards = patterns.filter((pattern) => pattern.includes('*'));
  if (acls === undefined) return wildcards.length > 0;
  const anyText = `polylog-import-${randomUUID().slice(0, 8)}`;
  const topicAcls = acls.filter(({ resourceType }) => resourceType === TOPIC_RESOURCE);
  const probes = wildcards.flatMap((pattern) => {
    const expression = expressionOf(pattern);
    const suffix = pattern.slice(pattern.indexOf('*')).replaceAll('*', anyText);
    const named = topicAcls.map(({ resourceName, patternType }) =>
      patternType === PREFIXED ? resourceName + suffix : resourceName,
    );
    return [pattern.replaceAll('*', anyText), ...named].filter((name) => expression.test(name));
  });
  const names = [...new Set(probes)].filter(isImportable).map((name) => ({ name }));
  for (let at = 0; at < names.length; at += PROBES_PER_REQUEST) {
    const request = { topics: names.slice(at, at + PROBES_PER_REQUEST), allowAutoTopicCreation: false };
    const { topics } = await source.retrying(() => source.request(METADATA, request));
    if (topics.some(({ errorCode }) => errorCode === ERROR_CODES.TOPIC_AUTHORIZATION_FAILED)) return true;
  }
  return false;
}
