// Selects the Kafka topics that `polylog consume` and `tail` read for an MQTT filter.

import type { ResolvedFilter } from '../../admin/mqtt/mappings.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { queryString } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { topicPath } from './consumer.ts';

export async function topicsOfFilter(
  admin: AdminClient,
  filter: string,
  partition: string | undefined,
  io: CliIo,
): Promise<string[]> {
  const { topics } = await admin.request<ResolvedFilter>('POST', '/api/v1/mappings:resolve', {
    body: { filter },
  });
  if (topics.length === 0)
    throw new CommandError(`No topic stores messages for "${filter}" yet. Use polylog sub to wait for them.`);
  // The read itself reports why the only topic is refused.
  if (topics.length === 1) return [topics[0]!.topic];
  const selected: string[] = [];
  for (const { topic } of topics) {
    // Rules and redirects can select other users' topics. Those must not block the rest.
    const refusal = await readRefusal(admin, topic, partition);
    if (refusal === undefined) selected.push(topic);
    else io.err(`warning: skipped topic ${topic}, which may hold matches: ${refusal}\n`);
  }
  if (selected.length === 0) throw new CommandError(`No topic with messages for "${filter}" can be read.`);
  return selected;
}

/** Reads an empty range. Returns the error message if access is denied, or the topic or partition does not exist. */
async function readRefusal(
  admin: AdminClient,
  topic: string,
  partition: string | undefined,
): Promise<string | undefined> {
  const path = `${topicPath(topic)}/records${queryString({ from: 'end', limit: 1, partition })}`;
  try {
    for await (const _line of admin.lines(path));
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    // The read itself reports any other error.
    if (error.code === 'forbidden' || error.code === 'not_found') return error.message;
  }
  return undefined;
}
