// The topic argument of a command: its `-t` spelling, and a hint when an MQTT topic is given for a Kafka topic.
import type { Command } from 'commander';
import type { ResolvedTopic } from '../admin/mqtt/mappings.ts';
import type { AdminClient } from './admin-client.ts';

/**
 * Adds `-t, --topic` to every command under `command` whose first argument is a topic or a topic filter, as in kcat,
 * mosquitto_pub and Kafka's scripts. The values become the leading arguments and are validated as such.
 */
export function addTopicOptions(command: Command): void {
  for (const subcommand of command.commands) addTopicOptions(subcommand);
  if (!/^(?:topic|filter)/.test(command.registeredArguments[0]?.name() ?? '')) return;
  const topics: string[] = [];
  command.option('-t, --topic <topic>', 'alternative to the first argument');
  command.on('option:topic', (topic: string) => {
    // A second topic would become the next argument, such as the message of `pub`.
    if (topics.push(topic) > 1 && !command.registeredArguments[0]!.variadic)
      command.error(`error: '${command.name()}' takes only one --topic.`);
  });
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (argv) => {
    const { operands, unknown } = parseOptions(argv);
    return { operands: [...topics, ...operands], unknown };
  };
}

/** Whether the name has a character of MQTT topics and filters that no Kafka topic can have. */
export const isMqttName = (name: string): boolean => /[/+#]/.test(name);

/** Returns a hint about the Kafka topic to use instead, or undefined if none of `names` looks like an MQTT topic. */
export async function mqttTopicHint(
  admin: AdminClient,
  names: readonly string[],
): Promise<string | undefined> {
  const name = names.find(isMqttName);
  if (name === undefined) return undefined;
  // The lookup fails for a filter, or without an MQTT listener. The general hint still applies then.
  const resolved = await admin
    .request<ResolvedTopic>('POST', '/api/v1/mappings:resolve', {
      body: { topic: name },
    })
    .catch(() => undefined);
  const fix = resolved?.topic
    ? `It maps to the Kafka topic "${resolved.topic}".`
    : 'Run polylog mapping resolve to find the Kafka topic.';
  return `"${name}" looks like an MQTT topic, but this command takes a Kafka topic. ${fix} For MQTT topics, use polylog sub and polylog pub.`;
}
