// The part of the configuration that is stored in etcd and applies to every node.
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { type EarlierRules, HISTORY_KEY } from '../../../protocols/mapping/history.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { isSecured } from '../../config/security-mode.ts';
import type { DeclaredUser } from '../../config/users.ts';
import { RULES_PREFIX, USERS_PREFIX } from '../../security/service.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import { ClusterError, SETTINGS_KEY, unchanged } from './cluster-records.ts';

export interface ClusterSettings
  extends Required<Pick<BrokerConfig, 'topics' | 'declaredTopics' | 'access' | 'quotas'>> {
  readonly mappings: BrokerConfig['mqtt']['mappings'];
  readonly copiedHeaders: BrokerConfig['mqtt']['copiedHeaders'];
  /** Whether every node must have a listener with `auth`. */
  readonly isSecured: boolean;
  /** Excludes users declared with a plaintext password, which must not reach etcd. */
  readonly users: readonly DeclaredUser[];
  /** Digests of earlier settings, oldest first, by which a restarted node recognizes an outdated file. */
  readonly replaced?: readonly string[];
}

const REPLACED_MAX = 1000;
/** Below etcd's request limit of 1.5 MiB. */
const SETTINGS_BYTES_MAX = 1024 * 1024;

/** Returns the settings as they would be read back from etcd. @throws ClusterError if they are too large */
export function settingsOf(config: BrokerConfig): ClusterSettings {
  const { topics, declaredTopics, access = [], quotas = [], mqtt, authentication } = config;
  const users = authentication.users.filter(({ password }) => password === undefined);
  const json = JSON.stringify({
    topics,
    declaredTopics,
    access,
    quotas,
    mappings: mqtt.mappings,
    copiedHeaders: mqtt.copiedHeaders,
    isSecured: isSecured(config),
    users,
  });
  if (Buffer.byteLength(json) <= SETTINGS_BYTES_MAX) return JSON.parse(json);
  throw new ClusterError(
    'the cluster-wide settings exceed 1 MiB; create some topics, users or rules at run time instead',
  );
}

/** Replaces the cluster-wide parts of a node's configuration. */
export function withSettings(config: BrokerConfig, settings: ClusterSettings): BrokerConfig {
  const { topics, declaredTopics, access, quotas, mappings, copiedHeaders, users } = settings;
  const sharedNames = new Set(users.map(({ name }) => name));
  const localUsers = config.authentication.users.filter(
    ({ name, password }) => password !== undefined && !sharedNames.has(name),
  );
  return {
    ...config,
    topics,
    declaredTopics,
    access,
    quotas,
    mqtt: { ...config.mqtt, mappings, copiedHeaders },
    authentication: { ...config.authentication, users: [...users, ...localUsers] },
  };
}

/** The names of the configuration sections that differ. The file positions of declarations are ignored. */
export function differingSections(left: ClusterSettings, right: ClusterSettings): string[] {
  const [leftSections, rightSections] = [sectionsOf(left), sectionsOf(right)];
  return Object.keys(leftSections).filter(
    (name) => !isDeepStrictEqual(leftSections[name], rightSections[name]),
  );
}

function sectionsOf(settings: ClusterSettings): Record<string, unknown> {
  return {
    topics: settings.topics,
    topic: settings.declaredTopics.map(({ origin: _, ...topic }) => topic),
    mapping: settings.mappings.map(({ declaredAt: _, ...rule }) => rule),
    'mqtt.copied_headers': settings.copiedHeaders,
    'listener.auth': settings.isSecured,
    user: settings.users,
    access: settings.access,
    quota: settings.quotas,
  };
}

export function hasReplaced(current: ClusterSettings, earlier: ClusterSettings): boolean {
  return current.replaced?.includes(digestOf(earlier)) === true;
}

function digestOf(settings: ClusterSettings): string {
  const sortKeys = (_key: string, value: unknown): unknown =>
    typeof value === 'object' && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([left], [right]) => (left < right ? -1 : 1)))
      : value;
  return createHash('sha256')
    .update(JSON.stringify(sectionsOf(settings), sortKeys))
    .digest('base64url')
    .slice(0, 16);
}

export function cachedSettings(metadata: ClusterStore): ClusterSettings | undefined {
  return metadata.cached(SETTINGS_KEY)?.value as ClusterSettings | undefined;
}

export function cachedMappingHistory(metadata: ClusterStore): readonly EarlierRules[] {
  return (metadata.cached(HISTORY_KEY)?.value ?? []) as EarlierRules[];
}

/** Whether the cluster has security on, so that every node needs a listener with `auth`. */
export function hasSecurity(metadata: ClusterStore): boolean {
  const isStored = (prefix: string) => metadata.cachedList(prefix).length > 0;
  return cachedSettings(metadata)?.isSecured === true || [USERS_PREFIX, RULES_PREFIX].some(isStored);
}

/** Resolves once the cache has the new settings. @throws ClusterError */
export async function storeSettings(
  metadata: ClusterStore,
  settings: ClusterSettings,
  history?: readonly EarlierRules[],
): Promise<void> {
  const previous = cachedSettings(metadata);
  const replaced = previous ? [...(previous.replaced ?? []), digestOf(previous)].slice(-REPLACED_MAX) : [];
  const { outcome } = await metadata.transact({
    if: [unchanged(SETTINGS_KEY, metadata.cached(SETTINGS_KEY)?.revision)],
    put: [
      { key: SETTINGS_KEY, value: { ...settings, replaced } },
      ...(history ? [{ key: HISTORY_KEY, value: history }] : []),
    ],
  });
  const stored = (await metadata.sync()) ? cachedSettings(metadata) : undefined;
  if (stored !== undefined && (outcome === 'applied' || differingSections(stored, settings).length === 0))
    return;
  throw new ClusterError(
    outcome === 'refused'
      ? 'another node changed the cluster-wide settings at the same time; reload again'
      : 'etcd did not confirm the cluster-wide settings; reload again when it is reachable',
  );
}
