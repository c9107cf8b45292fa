// DescribeConfigs for topics, brokers and groups. Loggers and client metrics have no configs. As in Kafka, a null or
// empty key list selects all configs.

import type { TopicConfigEntry } from '../../port/index.ts';
import { authorize, authorizeCluster, type Call, defineApi } from '../api.ts';
import {
  BROKER_CONFIG_BY_TOPIC_CONFIG,
  type BrokerConfig,
  brokerConfigs,
  CONFIGS_WITHOUT_DEFAULT_SYNONYM,
  groupConfigs,
} from '../configs/broker-configs.ts';
import {
  CONFIG_SOURCES,
  CONFIG_TYPES,
  checkBrokerResource,
  checkTopicResource,
  queueResourceError,
  RESOURCE_TYPES,
  type ResourceError,
  THROTTLE_CONFIGS,
} from '../configs/resources.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { DescribeConfigsRequest, DescribeConfigsResponse } from '../messages/describe-configs.ts';
import { describeConcurrently } from '../requests/describe-each.ts';

/** Bounds the response, which can be a thousand times larger than the request. */
const RESOURCES_MAX = 10_000;

type ResourceRequest = DescribeConfigsRequest['resources'][number];
type ResourceResult = DescribeConfigsResponse['results'][number];
type ConfigResult = ResourceResult['configs'][number];
type Synonym = ConfigResult['synonyms'][number];

export const describeConfigs = defineApi({
  key: 32,
  name: 'DescribeConfigs',
  min: 1,
  max: 4,
  request: DescribeConfigsRequest,
  response: DescribeConfigsResponse,
  needsSync: () => true,
  async handle(request, call): Promise<DescribeConfigsResponse> {
    const distinctResources = new Map(
      request.resources.map((resource) => [`${resource.resourceType}/${resource.resourceName}`, resource]),
    );
    const results = await describeConcurrently(
      call,
      [...distinctResources.values()].entries(),
      async ([index, resource]) =>
        index < RESOURCES_MAX
          ? describeResource(request, call, resource)
          : failure(resource, {
              code: ERROR_CODES.INVALID_REQUEST,
              message: `A request can describe at most ${RESOURCES_MAX} resources.`,
            }),
    );
    return { results };
  },
});

async function describeResource(
  request: DescribeConfigsRequest,
  call: Call,
  resource: ResourceRequest,
): Promise<ResourceResult> {
  const { resourceType, resourceName } = resource;
  const allConfigs = await readResourceConfigs(call, resourceType, resourceName);
  if ('code' in allConfigs) return failure(resource, allConfigs);
  const keys = resource.configurationKeys ?? [];
  const requestedConfigs =
    keys.length === 0 ? allConfigs : allConfigs.filter(({ name }) => keys.includes(name));
  return {
    errorCode: ERROR_CODES.NONE,
    errorMessage: '',
    resourceType,
    resourceName,
    configs: requestedConfigs.map((config) => ({
      ...config,
      synonyms: request.includeSynonyms ? config.synonyms : [],
      documentation: request.includeDocumentation ? config.documentation : null,
    })),
  };
}

function failure(
  { resourceType, resourceName }: ResourceRequest,
  { code, message }: ResourceError,
): ResourceResult {
  return { errorCode: code, errorMessage: message, resourceType, resourceName, configs: [] };
}

function readResourceConfigs(
  call: Call,
  resourceType: number,
  name: string,
): readonly ConfigResult[] | ResourceError | Promise<readonly ConfigResult[] | ResourceError> {
  switch (resourceType) {
    case RESOURCE_TYPES.topic:
      return (
        checkTopicResource(call, name, 'describe') ??
        (call.kafka.hub.topics.describeConfig(name) ?? []).map(topicConfigResult)
      );
    case RESOURCE_TYPES.broker:
      if (!mayDescribeCluster(call)) return authorizationError('the cluster');
      if (name === '') return throttleConfigs(call, CONFIG_SOURCES.allBrokers);
      return (
        checkBrokerResource(call, name) ?? [
          ...brokerConfigs(call).map((config) => brokerConfigResult(config, true)),
          ...throttleConfigs(call, CONFIG_SOURCES.broker),
        ]
      );
    case RESOURCE_TYPES.brokerLogger:
      if (!mayDescribeCluster(call)) return authorizationError('the cluster');
      return checkBrokerResource(call, name) ?? [];
    case RESOURCE_TYPES.clientMetrics:
      if (!mayDescribeCluster(call)) return authorizationError('the cluster');
      return name === '' ? emptyNameError('Client metrics subscription') : [];
    case RESOURCE_TYPES.group:
      if (!authorize(call, 'describe-configs', 'group', name))
        return authorizationError(`group ${name}`, 'group');
      if (name === '') return emptyNameError('Group');
      return readGroupConfigs(call, name);
    default:
      return { code: ERROR_CODES.INVALID_REQUEST, message: `Unknown resource type ${resourceType}.` };
  }
}

/** The cluster's one rate limit for reassignments, while it is set. */
function throttleConfigs(call: Call, source: number): ConfigResult[] {
  const rate = call.kafka.hub.cluster.multiNode?.operations.moveRate ?? 0;
  if (rate === 0) return [];
  const value = String(rate);
  return THROTTLE_CONFIGS.map((name) => ({
    name,
    value,
    readOnly: false,
    isSensitive: false,
    synonyms: [{ name, value, source }],
    configSource: source,
    configType: CONFIG_TYPES.long,
    documentation: 'The bytes per second that each node sends to new replicas.',
  }));
}

async function readGroupConfigs(call: Call, name: string): Promise<readonly ConfigResult[] | ResourceError> {
  const reply = await call.kafka.hub.queues.ask('settings', name, {});
  if ('error' in reply) return queueResourceError(reply);
  const shareConfigs = reply.settings.map((setting) => {
    const config = brokerConfigResult({ ...setting, value: setting.defaultValue }, false);
    if (!setting.isSet) return config;
    const synonym = { name: setting.name, value: setting.value, source: CONFIG_SOURCES.group };
    return {
      ...config,
      value: setting.value,
      configSource: synonym.source,
      synonyms: [synonym, ...config.synonyms],
    };
  });
  return [...groupConfigs(call).map((config) => brokerConfigResult(config, false)), ...shareConfigs];
}

function mayDescribeCluster(call: Call): boolean {
  return authorizeCluster(call, 'describe-configs');
}

function authorizationError(resource: string, kind: 'group' | 'cluster' = 'cluster'): ResourceError {
  const code =
    kind === 'group' ? ERROR_CODES.GROUP_AUTHORIZATION_FAILED : ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED;
  return { code, message: `Not authorized to describe ${resource}.` };
}

function emptyNameError(resource: string): ResourceError {
  return { code: ERROR_CODES.INVALID_REQUEST, message: `${resource} name must not be empty.` };
}

/** Synonyms are listed in order of precedence. */
function topicConfigResult(entry: TopicConfigEntry): ConfigResult {
  const { name, value, source, hubValue, defaultValue } = entry;
  const synonyms: Synonym[] = [];
  if (source === 'topic') synonyms.push({ name, value, source: CONFIG_SOURCES.topic });
  const brokerName = BROKER_CONFIG_BY_TOPIC_CONFIG.get(name);
  if (brokerName !== undefined) {
    if (hubValue !== undefined)
      synonyms.push({ name: brokerName, value: hubValue, source: CONFIG_SOURCES.hub });
    if (!CONFIGS_WITHOUT_DEFAULT_SYNONYM.has(name))
      synonyms.push({ name: brokerName, value: defaultValue, source: CONFIG_SOURCES.default });
  }
  return {
    name,
    value,
    readOnly: false,
    isSensitive: false,
    synonyms,
    configSource: CONFIG_SOURCES[source],
    configType: CONFIG_TYPES[entry.type],
    documentation: entry.documentation,
  };
}

function brokerConfigResult(config: BrokerConfig, readOnly: boolean): ConfigResult {
  const { name, value, defaultValue } = config;
  const isConfigured = value !== defaultValue;
  const synonyms: Synonym[] = [];
  if (isConfigured && value !== null) synonyms.push({ name, value, source: CONFIG_SOURCES.hub });
  if (defaultValue !== null) synonyms.push({ name, value: defaultValue, source: CONFIG_SOURCES.default });
  return {
    name,
    value,
    readOnly,
    isSensitive: false,
    synonyms,
    configSource: isConfigured ? CONFIG_SOURCES.hub : CONFIG_SOURCES.default,
    configType: CONFIG_TYPES[config.type],
    documentation: config.documentation,
  };
}
