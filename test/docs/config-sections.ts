// The introduction of each section in docs/reference/configuration.md.
export const CONFIG_SECTIONS: Readonly<Record<string, string>> = {
  '[server]': 'The identity of this node, its data directory, its memory and its threads.',
  '[cluster]':
    'Makes the hub a member of a [cluster](../cluster/cluster.md). Without this section, it is a single node.',
  '[cluster.etcd]': 'The connection to etcd, which stores the metadata of a cluster.',
  '[[listener]]':
    'One table for each port. See [Listeners](#listeners), and [Security](../operations/security.md) for TLS and logins.',
  '[storage]':
    'When data is [flushed](../operations/storage.md#durability) and [compressed](../operations/storage.md#compression), and how much disk space stays free.',
  '[[volume]]': 'One table for each additional disk of the [volume pool](../operations/volumes.md).',
  '[topics]': 'How new topics are created.',
  '[topics.config]': "The default topic configs, under Kafka's names. See [Topics](#topics).",
  '[[topic]]':
    'One table for each topic that must exist. Its `config` takes the same keys as [`[topics.config]`](#topicsconfig-keys).',
  '[[mapping]]':
    'One table for each [mapping rule](../guides/mapping.md) between MQTT topics and Kafka topics.',
  '[[schema_binding]]':
    'One table for each [binding](../guides/schemas.md#bindings) of MQTT topics to a schema.',
  '[[bridge]]': 'One table for each [bridge](../guides/bridges.md) to another MQTT broker.',
  '[[sink]]':
    'One table for each [sink](../guides/sinks.md), which copies topics to PostgreSQL, Kafka, an HTTP endpoint or Parquet files.',
  '[backup]': 'Switches on [continuous backup](../operations/backup.md).',
  '[[access]]': 'One table for each [access rule](../operations/access-control.md).',
  '[security]': 'Settings that apply to all [logins](../operations/security.md) and access rules.',
  '[security.jwt]': 'Logins with JSON Web Tokens.',
  '[security.http]':
    'Logins that an existing [HTTP service](../operations/security.md#login-service) decides.',
  '[[user]]': 'One table for each user that is declared in the file.',
  '[[quota]]': 'One table for each [quota](../operations/access-control.md#quotas).',
  '[kafka]': 'Limits and timeouts of the [Kafka](../guides/kafka.md) listeners, groups and transactions.',
  '[mqtt]': 'Features and limits of the [MQTT](../guides/mqtt.md) listeners and sessions.',
  '[device_topics]':
    "The [MQTT topics of added devices](../guides/device-topics.md). Each template is a topic filter, in which the level `{user}` stands for the device's name.",
  '[history]': 'The disk cache of [history](../guides/history.md#speed).',
  '[[readings]]':
    'Rules that find the [readings in lists](../guides/history.md#lists-and-device-times) and their times.',
  '[delayed]': 'Limits on [delayed messages](../guides/delayed.md).',
  '[metrics]': 'Access to the [Prometheus metrics](../reference/metrics.md), and their detail.',
  '[log]': "The level and format of the hub's own [log](../operations/deployment.md#logging).",
};
